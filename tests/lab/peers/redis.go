package main

import (
	"context"
	"time"

	"github.com/pollux-ha/pollux/tests/lab/loads"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/lincheck"
	"github.com/pollux-ha/pollux/tools/testbed"
)

const redisServer = "redis"

// redis is the server with redis-benchmark as its clients.
type redis struct {
	lab      *testbed.Lab
	requests int
}

// Cases has TIME, each reply to which is another one, as is one with a date or a random number in it: two copies of a guest that both work never
// give the same.
func (r redis) Cases() []loads.Case {
	of := func(name string, requests int, command string, options ...string) loads.Case {
		return loads.Case{Name: name, Requests: requests, Measure: func(ctx context.Context) (loads.Result, error) {
			rate, err := demo.RedisRate(ctx, r.lab, requests, command, options...)
			return loads.Result{Rate: rate}, err
		}}
	}
	return []loads.Case{
		of("SET", r.requests, "SET", "-t", "SET"),
		of("GET", r.requests, "GET", "-t", "GET"),
		of("INCR", r.requests, "INCR", "-t", "INCR"),
		of("TIME", r.requests/4, "TIME", "TIME"), // redis-benchmark has no such test, but sends any command
		of("GET of one client", r.requests/4, "GET", "-t", "GET", "-c", "1"),
	}
}

// WarmUp has nothing to do: all of Redis is in memory when it answers.
func (redis) WarmUp(context.Context) error { return nil }

func (r redis) Ask(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	c, err := r.lab.Dial(ctx, demo.GuestAddress)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.SetDeadline(time.Now().Add(time.Second)); err != nil {
		return err
	}
	_, err = lincheck.NewConn(c).Do("PING")
	return err
}
