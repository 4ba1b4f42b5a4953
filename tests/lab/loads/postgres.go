package loads

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	_ "embed"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/tests/lab/images"
)

// pgbench is where Debian's package has it.
const pgbench = "/usr/lib/postgresql/15/bin/pgbench"

// databaseTarget is for a server that answers from its memory, or waits for its log to be on the disk.
const databaseTarget = 0.7

// tlsClients is the most clients that use TLS. The handshakes of more would take an emulated host longer than their requests.
const tlsClients = 16

// branchesScript is a transaction that rarely waits for a lock. At scale 1, all of pgbench's own update the same row.
//
//go:embed branches.sql
var branchesScript []byte

const branchesSchema = `CREATE TABLE IF NOT EXISTS branches (LIKE pgbench_branches INCLUDING ALL);
CREATE TABLE IF NOT EXISTS tellers (LIKE pgbench_tellers INCLUDING ALL);
INSERT INTO branches SELECT n, 0 FROM generate_series(1, 100) n ON CONFLICT DO NOTHING;
INSERT INTO tellers SELECT n, (n + 9) / 10, 0 FROM generate_series(1, 1000) n ON CONFLICT DO NOTHING;
`

// postgres is the server with pgbench as its clients.
type postgres struct {
	clients
	transactions, scale int
	scaled              bool
	counts              []int // of clients
}

func (p *postgres) Cases() []Case {
	var all []Case
	server := "PostgreSQL"
	if p.scale > 0 {
		server += fmt.Sprintf(" of scale %d", p.scale)
	}
	for _, s := range []struct {
		name, option string
		transactions int
		each         int // the minimum for one client, whose first requests are slow
	}{
		{"reads", "--select-only", p.transactions, 24},
		{"transactions", "--builtin=tpcb-like", (p.transactions + 3) / 4, 1},
		{"transactions, 100 branches", "--file=" + p.branchesFile(), (p.transactions + 3) / 4, 1},
	} {
		for _, clients := range p.counts {
			n := max(s.transactions/clients, s.each) * clients
			all = append(all, Case{
				fmt.Sprintf("%s, %s, clients: %d", server, s.name, clients), "1/s", databaseTarget, n,
				func(ctx context.Context) (Result, error) { return p.bench(ctx, s.option, clients, n) },
			})
		}
	}
	return all
}

func (p *postgres) branchesFile() string { return filepath.Join(p.dir, "branches.sql") }

// bench has so many clients make so many transactions together.
func (p *postgres) bench(ctx context.Context, option string, clients, transactions int) (r Result, err error) {
	dir, err := p.emptyDir("pgbench")
	if err != nil {
		return r, err
	}
	argv := []string{"--no-vacuum", option, "--client=" + strconv.Itoa(clients), "--transactions=" + strconv.Itoa(max(transactions/clients, 1))}
	if clients == 1 {
		argv = append(argv, "--log", "--log-prefix="+filepath.Join(dir, "log"))
	}
	var env []string
	if clients > tlsClients {
		env = []string{"PGSSLMODE=disable"}
	}
	out, err := p.pgbench(ctx, env, argv...)
	if err != nil {
		return r, err
	}
	if r.Rate, err = parseRate(out); err != nil || clients > 1 {
		return r, err
	}
	logs, _ := filepath.Glob(filepath.Join(dir, "log.*")) // the pattern is good
	if len(logs) != 1 {
		return r, fmt.Errorf("pgbench has written %d logs for one client", len(logs))
	}
	log, err := os.ReadFile(logs[0])
	if err == nil {
		r.Median, err = parseMedian(log)
	}
	return r, err
}

// pgbench runs it on the guest's database.
func (p *postgres) pgbench(ctx context.Context, env []string, options ...string) ([]byte, error) {
	argv := slices.Concat([]string{pgbench, "--host=" + Address, "--username=" + images.User}, options, []string{images.Database})
	return p.run(ctx, append(env, "PGPASSWORD="+images.Password), argv...)
}

// parseMedian reads pgbench's log, which has a line for each transaction, with its microseconds in the third place.
func parseMedian(log []byte) (time.Duration, error) {
	var took []time.Duration
	for line := range strings.Lines(string(log)) {
		var client, number, us int64
		if _, err := fmt.Sscan(line, &client, &number, &us); err != nil {
			return 0, fmt.Errorf("pgbench's log has the line %q: %w", line, err)
		}
		took = append(took, time.Duration(us)*time.Microsecond)
	}
	if len(took) == 0 {
		return 0, errors.New("pgbench's log is empty")
	}
	slices.Sort(took)
	return took[len(took)/2], nil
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

func (p *postgres) Ask(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	_, err := p.bench(ctx, "--select-only", 1, 1)
	return err
}

// WarmUp is long: after 800 reads, PostgreSQL and the guest's kernel still answer a third more slowly than later.
func (p *postgres) WarmUp(ctx context.Context) error {
	if err := p.cheapenLogin(ctx); err != nil {
		return err
	}
	if p.scale > 0 && !p.scaled {
		if _, err := p.pgbench(ctx, nil, "--initialize", "--quiet", "--scale="+strconv.Itoa(p.scale)); err != nil {
			return fmt.Errorf("make a database of scale %d: %w", p.scale, err)
		}
		p.scaled = true
	}
	if err := errors.Join(p.execute(ctx, []byte(branchesSchema)), os.WriteFile(p.branchesFile(), branchesScript, 0o600)); err != nil {
		return fmt.Errorf("create 100 branches: %w", err)
	}
	_, reads := p.bench(ctx, "--select-only", 4, 2*p.transactions)
	_, writes := p.bench(ctx, "--builtin=tpcb-like", 4, p.transactions/10)
	_, spread := p.bench(ctx, "--file="+p.branchesFile(), 4, p.transactions/10)
	return errors.Join(reads, writes, spread)
}

// cheapenLogin stores the password with one SCRAM iteration (RFC 5802). pgbench's rate excludes connecting, but 4,096 iterations
// for each client would dominate the profiles and the duration of a run.
func (p *postgres) cheapenLogin(ctx context.Context) error {
	mac := func(key []byte, text string) []byte {
		h := hmac.New(sha256.New, key)
		h.Write([]byte(text))
		return h.Sum(nil)
	}
	const salt = "lab"
	salted, encode := mac([]byte(images.Password), salt+"\x00\x00\x00\x01"), base64.StdEncoding.EncodeToString
	stored := sha256.Sum256(mac(salted, "Client Key"))
	sql := fmt.Appendf(nil, "ALTER ROLE CURRENT_USER PASSWORD 'SCRAM-SHA-256$1:%s$%s:%s';\n", encode([]byte(salt)), encode(stored[:]), encode(mac(salted, "Server Key")))
	return p.execute(ctx, sql)
}

// execute runs SQL statements once.
func (p *postgres) execute(ctx context.Context, sql []byte) error {
	script := filepath.Join(p.dir, "once.sql")
	if err := os.WriteFile(script, sql, 0o600); err != nil {
		return err
	}
	_, err := p.pgbench(ctx, nil, "--no-vacuum", "--transactions=1", "--file="+script)
	return err
}
