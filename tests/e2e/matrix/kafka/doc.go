// Package kafka tests package router/kafka on brokers with TLS, SCRAM, ACLs and the KIP-848 group
// protocol. Its tests have the build tag matrix.
package kafka
