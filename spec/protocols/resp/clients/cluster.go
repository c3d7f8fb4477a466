package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"time"

	"github.com/redis/go-redis/v9"
)

func main() {
	options := redis.ClusterOptions{ClusterStateReloadInterval: 100 * time.Millisecond}
	for _, port := range os.Args[2:] {
		options.Addrs = append(options.Addrs, "127.0.0.1:"+port)
	}
	client := redis.NewClusterClient(&options)
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if value, err := client.Incr(context.Background(), os.Args[1]).Result(); err != nil {
			fmt.Println(err)
		} else {
			fmt.Println(value)
		}
	}
}
