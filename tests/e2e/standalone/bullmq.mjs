// BullMQ through Sentinel. See applications.rs.
import { Queue, Worker } from 'bullmq';
import { connect, keepSending, tolerate } from './connect.mjs';

const redis = connect();
const queue = new Queue('numbers', { connection: connect() }).on('error', tolerate);
new Worker('numbers', async (job) => job.data.number, { connection: connect(), concurrency: 2 })
  .on('completed', (_, number) => redis.zadd('done:bullmq', number, number).catch(tolerate))
  // A failover can lose the lock of a job, or the job. The worker may then take it again, under another lock.
  .on('error', (error) => /^(Missing lock|Missing key|Lock mismatch) for job/.test(error.message) || tolerate(error));
await keepSending(redis, 'bullmq', (number) => queue.add('number', { number }, { removeOnComplete: 10 }));
