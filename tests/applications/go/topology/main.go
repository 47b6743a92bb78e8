// A cluster client for topology.py.
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
)

var ctx = context.Background()

// Returns a function that deletes a key.
func connect(library string, seeds []string) func(key string) error {
	if library == "go-redis" {
		client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: seeds})
		// By itself, it refreshes only while it has requests.
		go func() {
			for range time.Tick(time.Second) {
				client.ReloadState(ctx)
			}
		}()
		return func(key string) error { return client.Del(ctx, key).Err() }
	}
	refresh := rueidis.ClusterOption{ShardsRefreshInterval: time.Second}
	client, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: seeds, ClusterOption: refresh})
	if err != nil {
		panic(err)
	}
	return func(key string) error { return client.Do(ctx, client.B().Del().Key(key).Build()).Error() }
}

func main() {
	remove := connect(os.Args[1], os.Args[2:3])
	for _, key := range os.Args[3:] {
		if err := remove(key); err != nil {
			panic(err)
		}
	}
	fmt.Println("ready")
	fmt.Scanln()
}
