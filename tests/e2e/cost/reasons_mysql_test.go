package cost_test

// mysqlReasons adds to commonReasons for MySQL and MariaDB.
var mysqlReasons = map[string]string{}
