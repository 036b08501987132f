import org.apache.kafka.clients.consumer.ConsumerRecord;

/** A scenario whose outputs are the records of one topic, so that they can be read a second time. */
interface TopicScenario extends Scenario {
    String outputTopic();

    /** Returns the number of the event that an output stands for. */
    long eventOf(ConsumerRecord<String, String> output);
}
