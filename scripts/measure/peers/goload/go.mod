module ledgermq/peers/goload

go 1.27
