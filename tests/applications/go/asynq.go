package main

import (
	"context"
	"crypto/tls"
	"strings"
	"time"

	"github.com/hibiken/asynq"
	"github.com/redis/go-redis/v9"
)

// The options of asynq lack some of those of go-redis.
type tunedConnection struct{}

func (tunedConnection) MakeRedisClient() any {
	return connectGoRedis(redis.UniversalOptions{Addrs: seeds})
}

func startAsynq() {
	var servers asynq.RedisConnOpt = asynq.RedisClientOpt{Addr: seeds[0], Username: user, Password: password, TLSConfig: &tls.Config{}}
	if tuned {
		servers = tunedConnection{}
	} else if cluster {
		servers = asynq.RedisClusterClientOpt{Addrs: seeds, Username: user, Password: password, TLSConfig: &tls.Config{}}
	}
	producer, worker := newFeature("asynq:enqueue"), newFeature("asynq:worker")
	// The name of a queue becomes the hash tag of its keys.
	queue := func(key string) string { return key[1:strings.Index(key, "}")] }
	queues := map[string]int{}
	for _, key := range producer.keys {
		queues[queue(key)] = 1
	}
	client := asynq.NewClient(servers)
	producer.repeat(func(key, value string) error {
		task, err := client.Enqueue(asynq.NewTask("job", []byte(value)), asynq.Queue(queue(key)), asynq.Retention(time.Hour))
		if err == nil {
			producer.report("wrote", "asynq:{"+task.Queue+"}:t:"+task.ID+" msg")
		}
		return err
	})
	worker.report("begins", "")
	must(0, asynq.NewServer(servers, asynq.Config{Queues: queues}).Start(asynq.HandlerFunc(func(context.Context, *asynq.Task) error {
		worker.report("ok", "")
		return nil
	})))
}
