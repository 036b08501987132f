import java.util.List;
import java.util.function.LongConsumer;

/** A program under test, seen as a pipeline that turns each numbered event into one output. */
interface Scenario {
    /** Creates the topics, starts the program, and returns its processes once all have work. */
    List<Program> start() throws Exception;

    /** Hands an event to the pipeline without waiting for it. */
    void send(long event) throws Exception;

    /** Waits briefly for output, and reports the event number of each. */
    void poll(LongConsumer output) throws Exception;

    /** Returns whether the program has committed its offsets for the first {@code events} events. */
    boolean hasCommitted(long events) throws Exception;

    /** Returns the faults that are specific to this program, after the load has ended. */
    List<String> faults() throws Exception;
}
