// What ioredis.mjs and bullmq.mjs share: connections through Sentinel, and the errors that a failover explains.
import { setTimeout } from 'node:timers/promises';
import Redis from 'ioredis';

const sentinels = process.env.SENTINEL_PORTS.split(' ').map((port) => ({ host: '127.0.0.1', port: Number(port) }));

export function tolerate(error) {
  console.error(error.message);
  const cause = error.previousErrors?.[0] ?? error;
  // ioredis aborts a transaction if its master ends between the replies to MULTI and to EXEC.
  if (!/^(READONLY|LOADING|UNBLOCKED|EXECABORT|Command aborted)|ECONNREFUSED|ECONNRESET|EPIPE/.test(cause.message)) process.exit(1);
}

export const connect = () => new Redis({ sentinels, name: 'main', maxRetriesPerRequest: null }).on('error', tolerate);

// Calls `send` with new numbers for ever.
export async function keepSending(redis, name, send) {
  for (;;) {
    await setTimeout(50);
    await redis.incr(`sent:${name}`).then(send).catch(tolerate);
  }
}
