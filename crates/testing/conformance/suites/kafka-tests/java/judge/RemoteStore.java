package judge;

import org.apache.kafka.common.TopicIdPartition;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.server.log.remote.storage.LocalTieredStorage;
import org.apache.kafka.server.log.remote.storage.LocalTieredStorageEvent;
import org.apache.kafka.server.log.remote.storage.LocalTieredStorageEvent.EventType;
import org.apache.kafka.server.log.remote.storage.LocalTieredStorageHistory;
import org.apache.kafka.server.log.remote.storage.LocalTieredStorageListener;
import org.apache.kafka.server.log.remote.storage.RemoteLogSegmentId;
import org.apache.kafka.server.log.remote.storage.RemoteLogSegmentMetadata;

import org.mockito.Mockito;
import org.mockito.stubbing.Answer;

import java.io.IOException;
import java.io.RandomAccessFile;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * Kafka's plugin for a remote store in a folder, on the folder of a broker. Tests look at the files through it, and ask
 * it what their broker did there. The broker's log says that: one line for each copy, deletion and answer with records.
 */
final class RemoteStore {
    private static final String CLASS = "remote.log.storage.manager.class.name";
    private static final String PREFIX = "remote.log.storage.manager.impl.prefix";
    private static final String LIST_CLASS = "remote.log.metadata.manager.class.name";
    /** Shows the lines that we read. */
    static final String LOG_FILTER = "info,milena_broker::handlers::fetch=debug,milena_broker::replicas::remote=debug";
    /** What a line says, and the copy: topic, partition, id of the topic, first offset, id of the copy. */
    private static final Pattern LINE = Pattern.compile(
        " DEBUG (uploaded|deleted|sending) .* copy=(?:\\S*/)?(\\S+)-(\\d+)-([\\w-]{22})/(\\d{20})-([\\w-]{22})");
    private static final Map<String, EventType> TYPES = Map.of(
        "uploaded", EventType.COPY_SEGMENT, "deleted", EventType.DELETE_SEGMENT, "sending", EventType.FETCH_SEGMENT);
    private static final long PAUSE_MS = 20;

    private final int broker;
    private final Path log;
    private long position;
    private final List<LocalTieredStorageEvent> events = new CopyOnWriteArrayList<>();
    private final List<LocalTieredStorageListener> listeners = new CopyOnWriteArrayList<>();

    private RemoteStore(Node n) {
        broker = n.id;
        log = n.logFile();
    }

    /** Some tests bring plugins that do nothing, or name no folder. Their nodes share one. */
    static void complete(Map<String, String> props, Path dir) {
        if (props.getOrDefault(CLASS, "").endsWith(".NoOpRemoteStorageManager")) {
            props.put(CLASS, LocalTieredStorage.class.getName());
            props.remove(LIST_CLASS);
        }
        if (props.containsKey(CLASS)) props.putIfAbsent(folder(props), dir.resolve("remote").toString());
    }

    /** The name of the property with the folder. */
    private static String folder(Map<String, String> props) {
        return props.getOrDefault(PREFIX, "rsm.config.") + "dir";
    }

    static boolean isOn(Node n) {
        return Boolean.parseBoolean(n.props.get("remote.log.storage.system.enable"));
    }

    static LocalTieredStorage of(Cluster c, Node n) {
        RemoteStore it = new RemoteStore(n);
        LocalTieredStorage plugin = new LocalTieredStorage();
        plugin.configure(Map.of("dir", n.props.get(folder(n.props)), "broker.id", n.id));
        LocalTieredStorageHistory history = mock(LocalTieredStorageHistory.class, call -> {
            it.read();
            EventType type = call.getArgument(0);
            TopicPartition partition = call.getArgument(1);
            List<LocalTieredStorageEvent> found =
                it.events.stream().filter(e -> e.getType() == type && e.getTopicPartition().equals(partition)).toList();
            if (call.getMethod().getName().equals("getEvents")) return found;
            return found.isEmpty() ? Optional.empty() : Optional.of(found.get(found.size() - 1));
        });
        Thread reader = new Thread(() -> {
            try {
                while (!c.stopped()) {
                    it.read();
                    Thread.sleep(PAUSE_MS);
                }
            } catch (InterruptedException e) {
                // the end
            }
        });
        reader.setDaemon(true);
        reader.start();
        return Mockito.mock(LocalTieredStorage.class, Mockito.withSettings().spiedInstance(plugin).stubOnly().defaultAnswer(call ->
            switch (call.getMethod().getName()) {
                case "addListener" -> {
                    it.listeners.add(call.getArgument(0));
                    yield null;
                }
                case "getHistory" -> history;
                default -> call.callRealMethod();
            }));
    }

    private static <T> T mock(Class<T> type, Answer<?> answer) {
        return Mockito.mock(type, Mockito.withSettings().stubOnly().defaultAnswer(answer));
    }

    /** Reads what the log says since the last time. A line is there before the client has the answer that it is about. */
    private synchronized void read() {
        try (RandomAccessFile f = new RandomAccessFile(log.toFile(), "r")) {
            f.seek(position);
            byte[] bytes = new byte[(int) (f.length() - position)];
            f.readFully(bytes);
            String news = new String(bytes, StandardCharsets.ISO_8859_1);
            int end = news.lastIndexOf('\n') + 1;
            position += end;
            Matcher m = LINE.matcher(news.substring(0, end));
            while (m.find()) tell(m);
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    private void tell(Matcher m) {
        TopicPartition partition = new TopicPartition(m.group(2), Integer.parseInt(m.group(3)));
        RemoteLogSegmentId id =
            new RemoteLogSegmentId(new TopicIdPartition(Uuid.fromString(m.group(4)), partition), Uuid.fromString(m.group(6)));
        long first = Long.parseLong(m.group(5));
        // Tests look only at the first offset.
        RemoteLogSegmentMetadata copy = new RemoteLogSegmentMetadata(id, first, first, 0, broker, 0, 1, Map.of(0, first));
        LocalTieredStorageEvent e =
            LocalTieredStorageEvent.newBuilder(broker, TYPES.get(m.group(1)), events.size(), id).withMetadata(copy).build();
        events.add(e);
        listeners.forEach(l -> l.onStorageEvent(e));
    }
}
