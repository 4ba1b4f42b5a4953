package demo

import (
	"bytes"
	"context"
	"encoding/csv"
	"fmt"
	"net"
	"os/exec"
	"slices"
	"strconv"

	"github.com/pollux-ha/pollux/tools/testbed"
)

// RedisRate runs redis-benchmark with 50 clients against GuestAddress, and returns the requests per second. name is the
// request's name in redis-benchmark's output.
func RedisRate(ctx context.Context, lab *testbed.Lab, requests int, name string, extraArgs ...string) (float64, error) {
	host, port, err := net.SplitHostPort(guestAddress)
	if err != nil {
		return 0, err
	}
	argv := append([]string{"-h", host, "-p", port, "-n", strconv.Itoa(requests), "-c", "50", "-r", "1000", "--csv"}, extraArgs...)
	cmd := exec.CommandContext(ctx, "redis-benchmark", argv...)
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := lab.StartClient(cmd); err != nil {
		return 0, fmt.Errorf("start redis-benchmark: %w", err)
	}
	if err := cmd.Wait(); err != nil {
		if ctx.Err() != nil {
			err = ctx.Err()
		}
		return 0, fmt.Errorf("redis-benchmark: %w: %s", err, bytes.TrimSpace(errs.Bytes()))
	}
	return parseRate(out.Bytes(), name)
}

// parseRate returns a command's requests per second from the output of redis-benchmark --csv.
func parseRate(out []byte, command string) (float64, error) {
	r := csv.NewReader(bytes.NewReader(out))
	r.FieldsPerRecord = -1
	lines, err := r.ReadAll()
	if err != nil {
		return 0, fmt.Errorf("parse the redis-benchmark output: %w", err)
	}
	i := slices.IndexFunc(lines, func(f []string) bool { return len(f) > 1 && f[0] == command })
	if i < 0 {
		return 0, fmt.Errorf("redis-benchmark reported no result for %s: %q", command, out)
	}
	return strconv.ParseFloat(lines[i][1], 64)
}
