package main

import (
	"cmp"
	"crypto/tls"
	"slices"
	"time"

	"github.com/redis/rueidis"
)

// rueidis finds out by itself whether the server is a cluster.
func connectRueidis(options rueidis.ClientOption) rueidis.Client {
	options.InitAddress, options.Username, options.Password, options.TLSConfig = slices.Clone(seeds), user, password, &tls.Config{}
	if tuned {
		options.Dialer.Timeout, options.ConnWriteTimeout = time.Second, 2*time.Second
	}
	return must(rueidis.NewClient(options))
}

func startRueidis() {
	client := connectRueidis(rueidis.ClientOption{})
	build := client.B
	rpush := func(key, value string) rueidis.Completed { return build().Rpush().Key(key).Element(value).Build() }
	newFeature("rueidis:pool").append(func(key, value string) error {
		return client.Dedicated(func(own rueidis.DedicatedClient) error { return own.Do(ctx, rpush(key, value)).Error() })
	})
	newFeature("rueidis:pipeline").append(func(key, value string) error {
		replies := client.DoMulti(ctx, rpush(key, value), build().Exists().Key(value).Build(), build().Lindex().Key(key).Index(-1).Build())
		last, err := replies[2].ToString()
		return check(cmp.Or(replies[0].Error(), replies[1].Error(), err), last == value, "a pipeline out of order")
	})
	newFeature("rueidis:transaction").append(func(key, value string) error {
		replies := client.DoMulti(ctx, build().Multi().Build(), rpush(key, value), build().Incr().Key(counter(key)).Build(), build().Exec().Build())
		counts, err := replies[3].AsIntSlice()
		return check(err, len(counts) == 2 && counts[0] == counts[1], "half a transaction")
	})
	script := rueidis.NewLuaScript(push)
	newFeature("rueidis:script").append(func(key, value string) error { return script.Exec(ctx, client, []string{key}, []string{value}).Error() })
	stream := newFeature("rueidis:stream")
	for _, key := range stream.keys {
		must(client.Do(ctx, build().XgroupCreate().Key(key).Group("group").Id("$").Mkstream().Build()).ToString())
	}
	stream.append(func(key, value string) error {
		if err := client.Do(ctx, build().Xadd().Key(key).Id("*").FieldValue().FieldValue("value", value).Build()).Error(); err != nil {
			return err
		}
		streams, err := client.Do(ctx, build().Xreadgroup().Group("group", "me").Streams().Key(key).Id(">").Build()).AsXRead()
		if err != nil {
			return err
		}
		return client.Do(ctx, build().Xack().Key(key).Group("group").Id(streams[key][0].ID).Build()).Error()
	})
	rueidisMessages(client)

	set := func(key, value string) error {
		return client.Do(ctx, build().Set().Key(key).Value(value).Build()).Error()
	}
	newFeature("rueidis:cache").follow(set, func(key string) (string, error) {
		return client.DoCache(ctx, build().Get().Key(key).Cache(), time.Hour).ToString()
	})
	options := rueidis.ClientOption{SendToReplicas: func(command rueidis.Completed) bool { return command.IsReadOnly() }}
	if !cluster {
		options.Standalone.ReplicaAddress = readers
	}
	reader := connectRueidis(options)
	newFeature("rueidis:replica").follow(set, func(key string) (string, error) {
		return reader.Do(ctx, build().Get().Key(key).Build()).ToString()
	})
}

func rueidisMessages(client rueidis.Client) {
	receive := func(f *feature, subscribe rueidis.Completed) error {
		return client.Receive(ctx, subscribe, func(message rueidis.PubSubMessage) { f.inbox.Store(message.Message, true) })
	}
	classic, sharded := newFeature("rueidis:pubsub"), newFeature("rueidis:sharded-pubsub")
	classic.keepUp(func() error { return receive(classic, client.B().Subscribe().Channel(classic.keys...).Build()) })
	classic.publish(func(key, value string) error {
		return client.Do(ctx, client.B().Publish().Channel(key).Message(value).Build()).Error()
	})
	for _, key := range sharded.keys {
		sharded.keepUp(func() error { return receive(sharded, client.B().Ssubscribe().Channel(key).Build()) })
	}
	sharded.publish(func(key, value string) error {
		return client.Do(ctx, client.B().Spublish().Channel(key).Message(value).Build()).Error()
	})
}
