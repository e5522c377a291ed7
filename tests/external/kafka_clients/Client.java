// The client of Apache Kafka with its default settings. `python.py` describes the arguments and the output.

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

class Client {
    static final String ADDRESS = "127.0.0.1:9092";

    public static void main(String[] words) {
        if (words[0].equals("produce")) {
            produce(words[1], words[2]);
        } else {
            consume(words[1], words[2], Integer.parseInt(words[3]));
        }
    }

    static void produce(String topic, String codec) {
        Map<String, Object> settings = Map.of("bootstrap.servers", ADDRESS, "compression.type", codec);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            new BufferedReader(new InputStreamReader(System.in)).lines().forEach(number -> {
                var record = new ProducerRecord<>(topic, "k" + number, "{\"n\":" + number + "}");
                record.headers().add("h", ("v" + number).getBytes());
                producer.send(record, (sent, error) -> System.out.println(error == null ? number + " " + sent.offset() : error));
            });
        }
    }

    static void consume(String topic, String group, int left) {
        Map<String, Object> settings = Map.of("bootstrap.servers", ADDRESS, "group.id", group, "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (left > 0) {
                for (var found : consumer.poll(Duration.ofSeconds(1))) {
                    var header = new String(found.headers().lastHeader("h").value());
                    System.out.println(found.offset() + " " + found.key() + " " + header + " " + found.value());
                    left--;
                }
            }
        }
    }
}
