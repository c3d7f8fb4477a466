// An application that uses one of the Go rate limiters. See programs.ts for its arguments and its protocol.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/go-redis/redis_rate/v10"
	"github.com/redis/go-redis/v9"
	"github.com/throttled/throttled/v2"
	goredisstore "github.com/throttled/throttled/v2/store/goredisstore.v9"
)

// A limiter reports whether a request with this cost is admitted.
type limiter func(key string, cost int) (bool, error)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// Both libraries are token buckets. They get one token per window, so that none is added during a check.
func newLimiter(library string, client *redis.Client, limit int, window time.Duration) limiter {
	ctx := context.Background()
	if library == "redis_rate" {
		return func(key string, cost int) (bool, error) {
			quota := redis_rate.Limit{Rate: 1, Period: window, Burst: limit}
			result, err := redis_rate.NewLimiter(client).AllowN(ctx, key, quota, cost)
			return err == nil && result.Allowed > 0, err
		}
	}
	quota := throttled.RateQuota{MaxRate: throttled.PerDuration(1, window), MaxBurst: limit - 1}
	gcra := must(throttled.NewGCRARateLimiterCtx(must(goredisstore.NewCtx(client, "")), quota))
	// Each lost race means that another request was admitted. The default of 10 attempts is too few for a burst.
	gcra.SetMaxCASAttemptsLimit(limit + 1)
	return func(key string, cost int) (bool, error) {
		limited, _, err := gcra.RateLimitCtx(ctx, key, cost)
		return !limited, err
	}
}

func respond(allow limiter, limit int, line string) (bool, error) {
	verb, key, _ := strings.Cut(line, " ")
	if verb == "request" {
		return allow(key, 1)
	}
	// A rejected request must not use up the last token.
	for _, cost := range []int{limit - 1, 2, 1} {
		if admitted, err := allow(key, cost); err != nil || admitted == (cost == 2) {
			return false, fmt.Errorf("cost %d: admitted %t, error %v", cost, admitted, err)
		}
	}
	return true, nil
}

func main() {
	library, limit := os.Args[1], must(strconv.Atoi(os.Args[3]))
	client := redis.NewClient(&redis.Options{Addr: "127.0.0.1:" + os.Args[2]})
	allow := newLimiter(library, client, limit, must(time.ParseDuration(os.Args[4]+"s")))
	fmt.Println(library, "with go-redis", redis.Version())
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		go func(line string) {
			if admitted, err := respond(allow, limit, line); err != nil {
				fmt.Println(err)
			} else {
				fmt.Println(admitted)
			}
		}(lines.Text())
	}
}
