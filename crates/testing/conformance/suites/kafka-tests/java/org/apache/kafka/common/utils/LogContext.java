package org.apache.kafka.common.utils;

import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Kafka 4.4 moved this class, which the client tests of the previous release use for their own log. */
public class LogContext {
    public LogContext(String prefix) {}

    public Logger logger(Class<?> owner) {
        return LoggerFactory.getLogger(owner);
    }
}
