// Publishes numbered events and reads them in a group of two, of which one goes.
const { Kafka, logLevel, CompressionTypes } = require("kafkajs");

const [bootstrap, topic, text] = process.argv.slice(2);
const count = Number(text);
const kafka = new Kafka({ brokers: bootstrap.split(","), logLevel: logLevel.NOTHING, retry: { retries: 20 } });
const seen = new Set();
const pause = (ms) => new Promise((done) => setTimeout(done, ms));

async function reader() {
  const member = kafka.consumer({ groupId: `${topic}-readers`, sessionTimeout: 6000, heartbeatInterval: 500 });
  await member.connect();
  await member.subscribe({ topic, fromBeginning: true });
  await member.run({ eachMessage: async ({ message }) => seen.add(Number(message.value)) });
  return member;
}

async function main() {
  const [stays, goes] = await Promise.all([reader(), reader()]);
  const producer = kafka.producer({ idempotent: true });
  await producer.connect();
  const size = 60;
  for (let first = 0; first < count; first += size) {
    const messages = Array.from({ length: size }, (_, at) => ({ key: String((first + at) % 100), value: String(first + at) }));
    await producer.send({ topic, messages, compression: CompressionTypes.GZIP });
    if (first === count / 2) await goes.disconnect();
    await pause((6000 * size) / count);
  }
  await producer.disconnect();
  for (let tries = 0; tries < 600 && seen.size < count; tries++) await pause(100);
  console.log(`${seen.size} of ${count} events read`);
  await stays.disconnect();
  process.exit(seen.size === count ? 0 : 1);
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
