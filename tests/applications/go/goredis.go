package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"time"

	"github.com/redis/go-redis/v9"
)

func connectGoRedis(options redis.UniversalOptions) redis.UniversalClient {
	options.Username, options.Password, options.TLSConfig = user, password, &tls.Config{}
	if tuned {
		options.DialTimeout = time.Second
	}
	if !cluster {
		return redis.NewClient(options.Simple())
	}
	ofCluster := options.Cluster()
	if tuned {
		ofCluster.ClusterStateReloadInterval, ofCluster.MaxRedirects = 2*time.Second, 16
	}
	return redis.NewClusterClient(ofCluster)
}

func startGoRedis() {
	client := connectGoRedis(redis.UniversalOptions{Addrs: seeds})
	newFeature("go-redis:pool").append(func(key, value string) error { return client.RPush(ctx, key, value).Err() })
	newFeature("go-redis:pipeline").append(func(key, value string) error {
		pipeline := client.Pipeline()
		pipeline.RPush(ctx, key, value)
		pipeline.Exists(ctx, value)
		last := pipeline.LIndex(ctx, key, -1)
		_, err := pipeline.Exec(ctx)
		return check(err, last.Val() == value, "a pipeline out of order")
	})
	newFeature("go-redis:transaction").append(func(key, value string) error {
		// Watch returns nil if its last attempt was redirected.
		outcome := errors.New("Watch has not run the transaction")
		err := client.Watch(ctx, func(watching *redis.Tx) error {
			transaction := watching.TxPipeline()
			length, count := transaction.RPush(ctx, key, value), transaction.Incr(ctx, counter(key))
			_, err := transaction.Exec(ctx)
			outcome = check(err, length.Val() == count.Val(), "half a transaction")
			return outcome
		}, key)
		return cmp.Or(err, outcome)
	})
	script := redis.NewScript(push)
	newFeature("go-redis:script").append(func(key, value string) error { return script.Run(ctx, client, []string{key}, value).Err() })
	goRedisStream(client)
	goRedisMessages(client)

	set := func(key, value string) error { return client.Set(ctx, key, value, 0).Err() }
	cached := connectGoRedis(redis.UniversalOptions{Addrs: seeds, Protocol: 3, ClientSideCacheConfig: &redis.ClientSideCacheConfig{}})
	newFeature("go-redis:cache").follow(set, func(key string) (string, error) { return cached.Get(ctx, key).Result() })
	options := redis.UniversalOptions{Addrs: seeds, ReadOnly: true}
	if !cluster {
		options.Addrs = readers
		options.OnConnect = func(ctx context.Context, connection *redis.Conn) error { return connection.ReadOnly(ctx).Err() }
	}
	reader := connectGoRedis(options)
	newFeature("go-redis:replica").follow(set, func(key string) (string, error) { return reader.Get(ctx, key).Result() })
}

// A consumer blocks on each stream.
func goRedisStream(client redis.UniversalClient) {
	stream := newFeature("go-redis:stream")
	for _, key := range stream.keys {
		must(client.XGroupCreateMkStream(ctx, key, "group", "$").Result())
		stream.keepUp(func() error {
			read := redis.XReadGroupArgs{Group: "group", Consumer: "me", Streams: []string{key, ">"}, Block: 5 * time.Second}
			streams, err := client.XReadGroup(ctx, &read).Result()
			if err == redis.Nil {
				return nil
			} else if err != nil {
				return err
			}
			var ids []string
			for _, entry := range streams[0].Messages {
				stream.inbox.Store(entry.Values["value"], true)
				ids = append(ids, entry.ID)
			}
			return client.XAck(ctx, key, "group", ids...).Err()
		})
	}
	stream.publish(func(key, value string) error {
		err := client.XAdd(ctx, &redis.XAddArgs{Stream: key, Values: []string{"value", value}}).Err()
		if err == nil {
			stream.report("wrote", key+" "+value)
		}
		return err
	})
}

func goRedisMessages(client redis.UniversalClient) {
	receive := func(f *feature, subscription *redis.PubSub) {
		for message := range subscription.Channel() {
			f.inbox.Store(message.Payload, true)
		}
	}
	classic, sharded := newFeature("go-redis:pubsub"), newFeature("go-redis:sharded-pubsub")
	go receive(classic, client.Subscribe(ctx, classic.keys...))
	classic.publish(func(key, value string) error { return client.Publish(ctx, key, value).Err() })
	for _, key := range sharded.keys {
		// The server ends the subscription when the slot moves, and go-redis leaves the rest to the application.
		sharded.keepUp(func() error {
			subscription := client.SSubscribe(ctx, key)
			defer subscription.Close()
			for {
				event, err := subscription.Receive(ctx)
				if message, is := event.(*redis.Message); is {
					sharded.inbox.Store(message.Payload, true)
				} else if change, is := event.(*redis.Subscription); !is || change.Count == 0 {
					return err
				}
			}
		})
	}
	sharded.publish(func(key, value string) error { return client.SPublish(ctx, key, value).Err() })
}
