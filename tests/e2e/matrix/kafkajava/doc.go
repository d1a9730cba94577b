// Package kafkajava tests package router/kafka beside Apache Kafka's Java client. Its tests have the build tag matrix.
package kafkajava
