package testhook

import "time"

// FirstHeartbeatWait is how long migration 11 watches for a router or forwarder of schema version 1, which writes its
// first heartbeat 5 seconds after startup. Only a TestMain changes it, because tests migrate many databases.
var FirstHeartbeatWait = 6 * time.Second
