// Loads logs of coordinators as a broker of Apache Kafka does when it becomes their leader, without a broker:
// `Load FOLDER...`. Every directory `__consumer_offsets-N`, `__transaction_state-N` or `__share_group_state-N` below a
// folder is a log. A file `state.txt` in it says what the coordinator must know in the end, in sorted lines.
//
// A line `TAB`-separated on standard output for each log: `ok`, its path and its number of records, or `refused`, its path
// and why.

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.function.IntFunction;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.record.internal.FileRecords;
import org.apache.kafka.common.record.internal.Record;
import org.apache.kafka.common.record.internal.RecordBatch;
import org.apache.kafka.coordinator.share.Shares;

public final class Load {
    static final KafkaConfig CONFIG = config();
    static final Map<String, IntFunction<Coordinator>> TOPICS = Map.of(
        "__consumer_offsets", Groups::new,
        "__transaction_state", partition -> new Transactions(),
        "__share_group_state", Load::shares);

    /** A coordinator of one partition. */
    interface Coordinator {
        void replay(RecordBatch batch, Record record);

        /** Takes up its work; gives a line for each thing that it knows, or null if only loading counts. */
        List<String> loaded();
    }

    public static void main(String[] folders) throws Exception {
        for (String folder : folders) {
            List<Path> logs;
            try (var below = Files.walk(Path.of(folder))) {
                logs = below.filter(path -> Files.isDirectory(path) && TOPICS.containsKey(topic(path))).sorted().toList();
            }
            for (Path log : logs) {
                String verdict;
                try {
                    verdict = "ok\t" + log + "\t" + load(log);
                } catch (Exception refusal) {
                    verdict = "refused\t" + log + "\t" + refusal;
                }
                System.out.println(verdict.replace('\n', ' '));
            }
        }
        System.exit(0);
    }

    /** `name` of a directory `name-N`; anything for another one. */
    static String topic(Path log) {
        return log.getFileName().toString().replaceFirst("-\\d+$", "");
    }

    static KafkaConfig config() {
        var properties = new Properties();
        properties.put("process.roles", "broker,controller");
        properties.put("node.id", "1");
        properties.put("controller.listener.names", "CONTROLLER");
        properties.put("controller.quorum.bootstrap.servers", "localhost:9093");
        properties.put("listeners", "PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093");
        return KafkaConfig.fromProps(properties, false);
    }

    /** Replays a log into a coordinator of its own, which then takes up its work; gives the number of records. */
    static long load(Path log) throws Exception {
        String name = log.getFileName().toString();
        Coordinator coordinator = TOPICS.get(topic(log)).apply(Integer.parseInt(name.substring(name.lastIndexOf('-') + 1)));
        long count = 0;
        List<Path> segments;
        try (var files = Files.list(log)) {
            segments = files.filter(file -> file.toString().endsWith(".log")).sorted().toList();
        }
        for (Path segment : segments) {
            try (FileRecords records = FileRecords.open(segment.toFile(), false)) {
                for (var batch : records.batches()) {
                    batch.ensureValid();
                    for (Record record : batch) {
                        count++;
                        try {
                            coordinator.replay(batch, record);
                        } catch (RuntimeException refusal) {
                            throw new IllegalStateException("offset " + record.offset() + ": " + refusal, refusal);
                        }
                    }
                }
            }
        }
        List<String> state = coordinator.loaded();
        Path expected = log.resolve("state.txt");
        if (state != null && Files.exists(expected)) {
            compare(Files.readString(expected).lines().toList(), state.stream().sorted().toList());
        }
        return count;
    }

    static void compare(List<String> expected, List<String> state) {
        for (int at = 0; at < Math.max(expected.size(), state.size()); at++) {
            String ours = at < expected.size() ? expected.get(at) : "nothing";
            String theirs = at < state.size() ? state.get(at) : "nothing";
            if (!ours.equals(theirs)) {
                throw new IllegalStateException("Milena knows `" + ours + "`, Kafka `" + theirs + "`");
            }
        }
    }

    static Coordinator shares(int partition) {
        var shares = new Shares(CONFIG.shareCoordinatorConfig(), partition);
        return new Coordinator() {
            @Override
            public void replay(RecordBatch batch, Record record) {
                shares.replay(record);
            }

            @Override
            public List<String> loaded() {
                return shares.loaded();
            }
        };
    }
}
