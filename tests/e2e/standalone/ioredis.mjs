// ioredis through Sentinel: publishes in transactions, and subscribes. See applications.rs.
import { connect, keepSending, tolerate } from './connect.mjs';

const [redis, listener] = [connect(), connect()];
listener.on('message', (_, number) => redis.zadd('done:ioredis', number, number).catch(tolerate));
await listener.subscribe('numbers');
await keepSending(redis, 'ioredis', (number) =>
  redis.multi().mset('ioredis:a', number, 'ioredis:b', number).publish('numbers', number).exec());
