// Runs the libraries that the arguments name. programs.py describes the environment and the output.
package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"
)

const push = "return redis.call('RPUSH', KEYS[1], ARGV[1])"

var (
	ctx            = context.Background()
	cluster, tuned = os.Getenv("MODE") == "cluster", os.Getenv("TUNED") != ""
	user, password = os.Getenv("APP_USER"), os.Getenv("APP_PASSWORD")
	seeds, readers = strings.Fields(os.Getenv("SEEDS")), strings.Fields(os.Getenv("READER"))
	interval       = must(time.ParseDuration(os.Getenv("INTERVAL") + "ms"))
)

func main() {
	for _, name := range os.Args[1:] {
		map[string]func(){"go-redis": startGoRedis, "rueidis": startRueidis, "asynq": startAsynq}[name]()
	}
	fmt.Println("ready")
	select {}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// A result that no fault excuses.
type wrong struct{ error }

func check(err error, holds bool, otherwise string) error {
	if err == nil && !holds {
		return wrong{errors.New(otherwise)}
	}
	return err
}

func await(what string, condition func() (bool, error)) error {
	for pause := time.Millisecond; ; pause *= 2 {
		if holds, err := condition(); holds || err != nil {
			return err
		}
		if pause > time.Second {
			return errors.New("waited a second for " + what)
		}
		time.Sleep(pause)
	}
}

// The second key of a transaction. A plain client has it in another slot.
func counter(key string) string {
	if cluster {
		return key + ":count"
	}
	return "{count}" + key
}

// One use of a library. Its methods are those of Feature.java.
type feature struct {
	name  string
	keys  []string
	inbox sync.Map
}

type step func(key, value string) error

func newFeature(name string) *feature {
	f := &feature{name: name}
	for tag := range strings.FieldsSeq(os.Getenv("TAGS")) {
		f.keys = append(f.keys, tag+name)
	}
	return f
}

func (f *feature) report(event, text string) {
	fmt.Println(time.Now().UnixMilli(), f.name, event, strings.ReplaceAll(text, "\n", " "))
}

func (f *feature) keepUp(work func() error) {
	go func() {
		for ; ; time.Sleep(interval) {
			if err := work(); errors.As(err, &wrong{}) {
				f.report("wrong", err.Error())
			} else if err != nil {
				f.report("error", err.Error())
			}
		}
	}()
}

func (f *feature) repeat(run step) {
	f.report("begins", "")
	turn := rand.Intn(len(f.keys))
	f.keepUp(func() error {
		err := run(f.keys[turn%len(f.keys)], strconv.FormatInt(time.Now().UnixMilli(), 10))
		if err == nil {
			turn++
			f.report("ok", "")
		}
		return err
	})
}

func (f *feature) append(run step) {
	f.repeat(func(key, value string) error {
		err := run(key, value)
		if err == nil {
			f.report("wrote", key+" "+value)
		}
		return err
	})
}

func (f *feature) publish(run step) {
	f.repeat(func(key, value string) error {
		if err := run(key, value); err != nil {
			return err
		}
		return await("the message", func() (bool, error) {
			_, arrived := f.inbox.LoadAndDelete(value)
			return arrived, nil
		})
	})
}

func (f *feature) follow(write step, read func(key string) (string, error)) {
	f.repeat(func(key, value string) error {
		if err := write(key, value); err != nil {
			return err
		}
		return await("the new value", func() (bool, error) {
			found, err := read(key)
			return found == value, err
		})
	})
}
