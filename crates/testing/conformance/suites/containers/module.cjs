// module.cjs NODE_MODULES IMAGE default|scram: sends a record through a container, and prints its log. SCRAM needs
// broker.p12 and broker.pem in the working directory.
'use strict';

const assert = require('node:assert');
const { readFileSync } = require('node:fs');
const { createRequire } = require('node:module');

const [modules, image, variant] = process.argv.slice(2);
const load = createRequire(modules);
const { KafkaContainer } = load('@testcontainers/kafka');
const { Kafka, logLevel } = load('kafkajs');

const SECURE_PORT = 9096;

async function main() {
  let log = '';
  const container = new KafkaContainer(image).withLogConsumer((/** @type {NodeJS.ReadableStream} */ stream) =>
    stream.on('data', (line) => {
      log += line;
    }),
  );
  // Podman 4.3 lists each of the image's ports as published, and the module waits for them all.
  container.withExposedPorts(8081, 9092).withEnvironment({ KAFKA_MILENA_WEB_LISTENER: ':8081' });
  let [port, security] = [9093, {}];
  if (variant === 'scram') {
    const user = { name: 'app', password: 'app-secret' };
    const keystore = { content: readFileSync('broker.p12'), passphrase: 'keystore' };
    container.withSaslSslListener({ port: SECURE_PORT, sasl: { mechanism: 'SCRAM-SHA-512', user }, keystore });
    const sasl = { mechanism: 'scram-sha-512', username: user.name, password: user.password };
    [port, security] = [SECURE_PORT, { ssl: { ca: [readFileSync('broker.pem')] }, sasl }];
  }
  const kafka = await container.start();
  try {
    const brokers = [`${kafka.getHost()}:${kafka.getMappedPort(port)}`];
    const client = new Kafka({ brokers, logLevel: logLevel.NOTHING, retry: { retries: 20 }, ...security });
    const [producer, consumer] = [client.producer(), client.consumer({ groupId: 'billing', maxWaitTimeInMs: 100 })];
    await producer.connect();
    await producer.send({ topic: 'orders', messages: [{ value: 'tea' }] });
    await producer.disconnect();
    await consumer.connect();
    await consumer.subscribe({ topic: 'orders', fromBeginning: true });
    const { message } = await new Promise((eachMessage, reject) => consumer.run({ eachMessage }).catch(reject));
    assert.equal(String(message.value), 'tea');
    await consumer.disconnect();
    assert(!log.includes('app-secret'), 'the log shows the password');
    console.log(log);
  } finally {
    await kafka.stop();
  }
}

main();
