import java.io.IOException;
import java.lang.ProcessBuilder.Redirect;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.regex.Pattern;

/**
 * One JVM of a program under test. Rebalances and failed commits are read from its log, so that the
 * verdict does not depend on what the broker reports about itself.
 */
final class Program {
    /** Logged by consumers and Connect workers before every JoinGroup request. */
    private static final Pattern JOIN = Pattern.compile("\\(Re-\\)joining group");
    /**
     * An asynchronous commit that reached the former coordinator. The client never resends one, with
     * any broker, and the next commit replaces it. These are reported, but are not failures.
     */
    private static final Pattern SUPERSEDED_COMMIT = Pattern.compile("^[\\w.]*RetriableCommitFailedException");
    /** Leaves out the consumer's warnings about retriable errors, such as NOT_COORDINATOR. */
    private static final Pattern FAILED_COMMIT = Pattern.compile(String.join("|",
        "ERROR .*Offset commit failed on partition",
        "Failing OffsetCommit request",
        "Commit of offsets timed out",
        "Committing task\\(s\\) .* failed",
        "Failed to (commit|flush) offsets",
        "Flush of offsets threw",
        "Timed out (waiting to flush offsets|while waiting for previous offset flush)"));

    private final String name;
    private final Path log;
    private final ProcessBuilder command;
    private volatile Process process;
    private int linesBeforeObservation;

    /** Starts a class of the driver's own class path. */
    Program(Path folder, String name, String mainClass, String settings) throws IOException {
        this(folder, name, System.getProperty("java.class.path"), mainClass, settings);
    }

    /** Starts {@code mainClass} with a properties file of these settings as its argument. */
    Program(Path folder, String name, String classPath, String mainClass, String settings) throws IOException {
        this.name = name;
        log = folder.resolve(name + ".log");
        var properties = Files.writeString(folder.resolve(name + ".properties"), settings);
        command = new ProcessBuilder(
                "java", "-Xmx384m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC",
                // RocksDB unpacks its library there, and a killed JVM does not remove it.
                "-Djava.io.tmpdir=" + folder,
                "-Dorg.slf4j.simpleLogger.showDateTime=true",
                "-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS",
                "-Dorg.slf4j.simpleLogger.showThreadName=false",
                "-Dorg.slf4j.simpleLogger.showShortLogName=true",
                "-cp", classPath, mainClass, properties.toString())
            .redirectErrorStream(true)
            .redirectOutput(Redirect.appendTo(log.toFile()));
        start();
        Runtime.getRuntime().addShutdownHook(new Thread(this::kill));
    }

    /** Starts the process, or starts it again after {@link #kill}. */
    void start() throws IOException {
        process = command.start();
    }

    /** Sends SIGKILL, and waits until the process has exited. */
    void kill() {
        process.destroyForcibly().onExit().join();
    }

    /** Closes the standard input, which makes a word count shut down cleanly, and waits for that. */
    void stop() throws Exception {
        process.getOutputStream().close();
        Wait.require(name + " exits", () -> !isAlive());
        if (process.exitValue() != 0) throw new IllegalStateException(name + " failed to stop; see " + log);
    }

    /** Waits for the first join. This also proves that a later one would be recognized. */
    void awaitJoin() throws Exception {
        Wait.require(name + " joins its group", () -> {
            requireAlive();
            return !joins().isEmpty();
        });
    }

    /** Excludes the lines logged so far from later searches. */
    void beginObservation() throws IOException {
        linesBeforeObservation = Files.readAllLines(log).size();
    }

    List<String> joins() throws IOException {
        return logged(JOIN);
    }

    List<String> failedCommits() throws IOException {
        return logged(FAILED_COMMIT);
    }

    List<String> supersededCommits() throws IOException {
        return logged(SUPERSEDED_COMMIT);
    }

    boolean isAlive() {
        return process.isAlive();
    }

    void requireAlive() {
        if (!isAlive()) throw new IllegalStateException(name + " exited; see " + log);
    }

    /** Returns the matching lines that were logged since the observation began. */
    List<String> logged(Pattern pattern) throws IOException {
        return Files.readAllLines(log).stream().skip(linesBeforeObservation).filter(pattern.asPredicate()).toList();
    }

    @Override
    public String toString() {
        return name;
    }
}
