import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;

import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Runs one command per input line, and answers each with one line. It exits on an error or at the end of its input.
 *
 * <p>Fields are separated by spaces. A record is PARTITION KEY VALUE, followed by NAME VALUE for each header.
 * Bytes are hexadecimal with the prefix "x", and "-" is null. PRODUCER is a transactional ID, or "-".
 *
 * <pre>
 * send PRODUCER TOPIC RECORD   answers the partition; with partition -1, the default partitioner chooses it
 * begin PRODUCER               also commit and abort
 * read TOPIC COUNT             answers at least COUNT committed records, separated by commas
 * </pre>
 */
public class Client {
    static String brokers;
    static final Map<String, KafkaProducer<byte[], byte[]>> producers = new HashMap<>();

    public static void main(String[] args) throws Exception {
        brokers = args[0];
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.US_ASCII));
        for (String line; (line = input.readLine()) != null; ) {
            String[] fields = line.split(" ");
            String answer = "ok";
            switch (fields[0]) {
                case "send" -> answer = send(fields);
                case "begin" -> producer(fields[1]).beginTransaction();
                case "commit" -> producer(fields[1]).commitTransaction();
                case "abort" -> producer(fields[1]).abortTransaction();
                case "read" -> answer = read(fields[1], Integer.parseInt(fields[2]));
                default -> throw new IllegalArgumentException("unknown command: " + line);
            }
            System.out.println(answer);
        }
    }

    static KafkaProducer<byte[], byte[]> producer(String id) {
        return producers.computeIfAbsent(id, unused -> {
            var config = new HashMap<String, Object>(Map.of("bootstrap.servers", brokers, "linger.ms", 0));
            boolean transactional = !id.equals("-");
            if (transactional) {
                // The broker must not abort an open transaction on a slow machine.
                config.putAll(Map.of("transactional.id", id, "transaction.timeout.ms", 600_000));
            }
            var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer());
            if (transactional) {
                producer.initTransactions();
            }
            return producer;
        });
    }

    static String send(String[] fields) throws Exception {
        Integer partition = fields[3].equals("-1") ? null : Integer.valueOf(fields[3]);
        var record = new ProducerRecord<>(fields[2], partition, decode(fields[4]), decode(fields[5]));
        for (int i = 6; i < fields.length; i += 2) {
            record.headers().add(new String(decode(fields[i]), StandardCharsets.UTF_8), decode(fields[i + 1]));
        }
        return String.valueOf(producer(fields[1]).send(record).get().partition());
    }

    static String read(String topic, int count) {
        Map<String, Object> config = Map.of(
                "bootstrap.servers", brokers, "isolation.level", "read_committed", "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.assign(consumer.partitionsFor(topic).stream().map(p -> new TopicPartition(topic, p.partition())).toList());
            var records = new ArrayList<String>();
            while (records.size() < count) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    var fields = new ArrayList<>(List.of(String.valueOf(record.partition()), encode(record.key()), encode(record.value())));
                    for (var header : record.headers()) {
                        fields.addAll(List.of(encode(header.key().getBytes(StandardCharsets.UTF_8)), encode(header.value())));
                    }
                    records.add(String.join(" ", fields));
                }
            }
            return String.join(",", records);
        }
    }

    static byte[] decode(String field) {
        return field.equals("-") ? null : HexFormat.of().parseHex(field.substring(1));
    }

    static String encode(byte[] bytes) {
        return bytes == null ? "-" : "x" + HexFormat.of().formatHex(bytes);
    }
}
