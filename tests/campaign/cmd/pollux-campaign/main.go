// Command pollux-campaign runs a real cluster through random incidents for an hour, and checks all that its clients see.
//
//	pollux-campaign                             an hour, all kinds
//	pollux-campaign --minutes 10 -o json        the report as JSON on standard output, progress on the other one
//	pollux-campaign --kinds power,hang --seed 7
//
// It ends with 0 if every incident was survived and nothing was wrong, with 1 if not, with 2 for a mistake of its user's.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/tests/campaign"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// binaryVariable passes to the session which binary the machines run.
const binaryVariable = "POLLUX_CAMPAIGN_PROGRAM"

type arguments struct {
	campaign.Options
	minutes        float64
	kinds          string
	output, binary string
}

func main() {
	var a arguments
	flag.Float64Var(&a.minutes, "minutes", 60, "how long new incidents begin")
	flag.IntVar(&a.Most, "incidents", 0, "end after so many incidents (0: only after --minutes)")
	flag.Uint64Var(&a.Seed, "seed", 0, "of the plan (0: draw one)")
	flag.StringVar(&a.kinds, "kinds", "", "only these kinds, separated by commas: "+campaign.KindNames())
	flag.DurationVar(&a.Silence, "silence", 0, "how long a host may be silent before its peer requests a failover (0: longer than a busy machine stalls)")
	flag.DurationVar(&a.WaitTimeout, "patience", 0, "how long a state that must come may take (0: far more than it ever does)")
	flag.StringVar((*string)(&a.Mode), "mode", string(raftstate.Checkpoints), "the guest's: checkpoints, lockstep, always-lockstep or mirror")
	flag.BoolVar(&a.Emulated, "emulated", false, "this machine is emulated: everything takes several times as long")
	flag.BoolVar(&a.Verbose, "v", false, "the daemons log everything")
	flag.StringVar(&a.output, "o", "text", "text or json")
	flag.StringVar(&a.binary, "program", "", "the pollux to test (the one beside this executable)")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, unix.SIGTERM, unix.SIGHUP)
	code, err := run(ctx, &a)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "pollux-campaign:", err)
	}
	os.Exit(code)
}

func run(ctx context.Context, a *arguments) (int, error) {
	a.Length = time.Duration(a.minutes * float64(time.Minute))
	for _, k := range strings.FieldsFunc(a.kinds, func(r rune) bool { return r == ',' }) {
		a.Kinds = append(a.Kinds, campaign.Kind(k))
	}
	_, err := campaign.NewPlan(1, a.Kinds)
	switch err = errors.Join(err, raftstate.CheckOutputMode(a.Mode)); {
	case err != nil:
		return 2, err
	case a.output != "text" && a.output != "json":
		return 2, fmt.Errorf("-o %s: text or json", a.output)
	case a.Length <= 0:
		return 2, errors.New("--minutes: more than 0")
	case flag.NArg() > 0:
		return 2, fmt.Errorf("%q is too much", flag.Arg(0))
	}
	if !testbed.InSession() {
		return outside(ctx, a)
	}
	testbed.Binary, testbed.InitCommand = os.Getenv(binaryVariable), []string{"demo", "keeper"}
	progress := os.Stdout
	if a.output == "json" {
		progress = os.Stderr
	}
	report, err := campaign.Run(ctx, a.Options, progress)
	switch {
	case ctx.Err() != nil:
		return 1, fmt.Errorf("interrupted; everything is cleaned up (%w)", context.Cause(ctx))
	case err != nil:
		return 1, err
	case a.output == "json":
		e := json.NewEncoder(os.Stdout)
		e.SetIndent("", "  ")
		err = e.Encode(report)
	default:
		report.WriteText(os.Stdout)
	}
	if err != nil || !report.Good() {
		return 1, err
	}
	return 0, nil
}

// outside runs this executable again in a session of its own.
func outside(ctx context.Context, a *arguments) (int, error) {
	if err := demo.Preflight(); err != nil {
		return 1, err
	}
	binary, err := publicCopy(a.binary)
	if err != nil {
		return 1, err
	}
	defer os.RemoveAll(filepath.Dir(binary))
	if err := os.Setenv(binaryVariable, binary); err != nil {
		return 1, err
	}
	code, err := testbed.Isolate(ctx)
	if err != nil {
		return 1, err
	}
	return code, nil
}

// publicCopy copies the binary to where every user can run it (guests' processes run as their own users), and where no
// build replaces it meanwhile.
func publicCopy(from string) (_ string, err error) {
	if from == "" {
		self, err := os.Executable()
		if err != nil {
			return "", err
		}
		from = filepath.Join(filepath.Dir(self), "pollux")
	}
	in, err := os.Open(from)
	if err != nil {
		return "", fmt.Errorf("the binary to test: %w: make build, or name it with --program", err)
	}
	defer in.Close()
	dir, err := os.MkdirTemp("", "pollux-campaign-")
	if err != nil {
		return "", err
	}
	defer func() {
		if err != nil {
			os.RemoveAll(dir)
		}
	}()
	to := filepath.Join(dir, "pollux")
	out, err := os.OpenFile(to, os.O_CREATE|os.O_WRONLY, 0o755)
	if err != nil {
		return "", err
	}
	_, err = io.Copy(out, in)
	return to, errors.Join(err, out.Close(), os.Chmod(to, 0o755), os.Chmod(dir, 0o755))
}
