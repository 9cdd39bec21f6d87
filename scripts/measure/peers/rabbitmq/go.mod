module ledgermq/peers/rabbitmq/load

go 1.27

require (
	github.com/rabbitmq/amqp091-go v1.17.0
	ledgermq/peers/goload v0.0.0
)

replace ledgermq/peers/goload => ../goload
