// BullMQ, with a queue that has no hash tag. See ../jobs.py.
import { randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import { setTimeout } from 'node:timers/promises';
import { Queue, Worker } from 'bullmq';

const connection = { host: '127.0.0.1', port: Number(process.env.PORT) };
const warn = (error) => console.error(error.message);
process.on('unhandledRejection', warn);
const queue = new Queue('notes', { connection }).on('error', warn);
new Worker('notes', async (job) => console.log(`done ${job.name}`), { connection, concurrency: 4 }).on('error', warn);
while (!existsSync(process.env.STOP)) {
  await setTimeout(1000 * process.env.PAUSE);
  await queue.add(randomUUID(), {}, { removeOnComplete: true }).then((job) => console.log(`sent ${job.name}`), warn);
}
