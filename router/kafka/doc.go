// Package kafka provides a Watermill publisher and subscriber for Kafka, built on franz-go:
//
//	publisher, err := kafka.NewPublisher(kafka.PublisherConfig{Brokers: brokers}, logger)
//	subscriber, err := kafka.NewSubscriber(kafka.SubscriberConfig{Brokers: brokers, ConsumerGroup: "billing"}, logger)
//
// [Subscriber] delivers records with different keys concurrently, and each key in order. Use it with
// an inbox, which skips the processed records that Kafka delivers again after a crash or a rebalance.
//
// [Publisher] is idempotent and waits for all in-sync replicas. A message's ordering key is its record's key.
//
// Both use the headers, partitions and consumer groups of watermill-kafka, so a service can switch
// between the two in a rolling deployment.
package kafka
