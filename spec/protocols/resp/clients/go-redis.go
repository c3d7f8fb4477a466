package main

import (
	"context"
	"encoding/json"
	"os"
	"strconv"
	"sync"
	"syscall"

	"github.com/redis/go-redis/v9"
)

const (
	name       = "go-redis"
	increments = 10_000
	atOnce     = 50
)

func main() {
	victim, _ := strconv.Atoi(os.Args[2])
	ctx := context.Background()
	// By default the client resends increments after a connection failure.
	client := redis.NewClient(&redis.Options{Addr: "127.0.0.1:" + os.Args[1], MaxRetries: -1})

	two := func(run func(context.Context, func(redis.Pipeliner) error) ([]redis.Cmder, error)) []int64 {
		var a, b *redis.IntCmd
		run(ctx, func(pipeline redis.Pipeliner) error {
			a, b = pipeline.Incr(ctx, name), pipeline.Incr(ctx, name)
			return nil
		})
		return []int64{a.Val(), b.Val()}
	}
	first := []any{
		client.Incr(ctx, name).Val(),
		two(client.Pipelined),
		two(client.TxPipelined),
		client.Do(ctx, "INCREX", name, "BYINT", 10, "UBOUND", 9, "SATURATE").Val(),
	}

	var mutex sync.Mutex
	var group sync.WaitGroup
	answered, distinct := 0, map[int64]bool{}
	for range atOnce {
		group.Go(func() {
			for range increments / atOnce {
				value, err := client.Incr(ctx, name+":many").Result()
				if err != nil {
					continue
				}
				mutex.Lock()
				answered++
				distinct[value] = true
				if value == increments/2 {
					syscall.Kill(victim, syscall.SIGKILL)
				}
				mutex.Unlock()
			}
		})
	}
	group.Wait()
	report := map[string]any{"first": first, "answered": answered, "distinct": len(distinct)}
	json.NewEncoder(os.Stdout).Encode(report)
}
