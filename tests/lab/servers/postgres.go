package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"time"

	"github.com/pollux-ha/pollux/tests/lab/images"
)

const serverPostgres = "postgres"

// pgbench is where Debian's package has it.
const pgbench = "/usr/lib/postgresql/15/bin/pgbench"

// databaseTarget is for a server that answers from its memory, or waits for its log to be on the disk.
const databaseTarget = 0.7

// postgres is the server with pgbench as its clients.
type postgres struct {
	clients
	transactions int
}

func (p *postgres) cases() []measured {
	var all []measured
	for _, s := range []struct {
		name, option string
		transactions int
	}{
		{"reads", "--select-only", p.transactions},
		{"transactions", "--builtin=tpcb-like", (p.transactions + 3) / 4},
	} {
		for _, clients := range []int{1, 4, 16} {
			all = append(all, measured{
				fmt.Sprintf("PostgreSQL, %s, clients: %d", s.name, clients), "1/s", databaseTarget, s.transactions,
				func(ctx context.Context) ([]float64, error) { return p.bench(ctx, s.option, clients, s.transactions) },
			})
		}
	}
	return all
}

// bench has so many clients make so many transactions together, and returns how many they made a second.
func (p *postgres) bench(ctx context.Context, option string, clients, transactions int) ([]float64, error) {
	out, err := p.run(ctx, []string{"PGPASSWORD=" + images.Password}, pgbench, "--no-vacuum", option, "--client="+strconv.Itoa(clients),
		"--transactions="+strconv.Itoa(max(transactions/clients, 1)), "--host="+guestAddress, "--username="+images.User, images.Database)
	if err != nil {
		return nil, err
	}
	rate, err := parseRate(out)
	return []float64{rate}, err
}

var rate = regexp.MustCompile(`(?m)^tps = ([0-9.]+) `)

// parseRate finds the transactions a second in what pgbench wrote.
func parseRate(out []byte) (float64, error) {
	if bytes.Contains(out, []byte("aborted")) {
		return 0, fmt.Errorf("pgbench lost clients: %s", bytes.TrimSpace(out))
	}
	found := rate.FindSubmatch(out)
	if found == nil {
		return 0, fmt.Errorf("pgbench does not say how many transactions there were a second: %s", bytes.TrimSpace(out))
	}
	return strconv.ParseFloat(string(found[1]), 64)
}

func (p *postgres) ask(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	_, err := p.bench(ctx, "--select-only", 1, 1)
	return err
}

// warmUp is long: after 800 reads, PostgreSQL and the guest's kernel still answer a third more slowly than later.
func (p *postgres) warmUp(ctx context.Context) error {
	_, reads := p.bench(ctx, "--select-only", 4, 4000)
	_, writes := p.bench(ctx, "--builtin=tpcb-like", 4, 200)
	return errors.Join(reads, writes)
}
