// The benchmark's caller for Go. See ../README.md.
package main

import (
	"context"
	"encoding/json"
	"log"
	"math/rand"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"gopkg.in/redis.v5"
	"quorate.example/quorate"
)

type round struct {
	Prefix   string
	Counters int
	Seconds  float64
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func adderOf(kind string, callers int) func(name string) error {
	if kind == "redis" {
		// With a smaller pool, callers would wait for a connection.
		client := redis.NewClient(&redis.Options{Addr: os.Getenv("REDIS_ADDRESS"), PoolSize: callers, ReadTimeout: time.Minute})
		return func(name string) error { return client.Incr(name).Err() }
	}
	config, err := quorate.ConfigFromEnv()
	check(err)
	client, err := quorate.New(config)
	check(err)
	return func(name string) error {
		_, err := client.Add(context.Background(), name, 1, nil)
		return err
	}
}

func (r round) run(add func(name string) error, callers int) map[string]any {
	var calls atomic.Int64
	var group sync.WaitGroup
	start := time.Now()
	for caller := 0; caller < callers; caller++ {
		group.Add(1)
		go func() {
			defer group.Done()
			for time.Since(start).Seconds() < r.Seconds {
				check(add(r.Prefix + strconv.Itoa(rand.Intn(r.Counters))))
				calls.Add(1)
			}
		}()
	}
	group.Wait()
	return map[string]any{"calls": calls.Load(), "seconds": time.Since(start).Seconds()}
}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: PROGRAM quorate|redis CALLERS")
	}
	callers, err := strconv.Atoi(os.Args[2])
	check(err)
	add := adderOf(os.Args[1], callers)
	for input, output := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout); input.More(); {
		var r round
		check(input.Decode(&r))
		check(output.Encode(r.run(add, callers)))
	}
}
