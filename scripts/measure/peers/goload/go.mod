module ledgermq/peers/goload

go 1.26.0
