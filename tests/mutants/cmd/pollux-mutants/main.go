// Command pollux-mutants puts small mistakes into the product's source, one after the other, and reports which test
// finds each.
//
//	pollux-mutants              all; it fails where one is not found
//	pollux-mutants -only 3,7    these
//	pollux-mutants -only marker those whose name has the word
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/tests/mutants"
)

func main() {
	only := flag.String("only", "", "their numbers, with commas, or a word of their names")
	workers := flag.Int("workers", runtime.GOMAXPROCS(0), "tests at a time")
	verbose := flag.Bool("v", false, "show the tests' output")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, *only, *workers, *verbose); err != nil {
		fmt.Fprintln(os.Stderr, "pollux-mutants:", err)
		stop()
		os.Exit(1)
	}
}

func run(ctx context.Context, only string, workers int, verbose bool) error {
	all := make(map[int]mutants.Mutant)
	for i, m := range mutants.All() {
		if only == "" || slices.Contains(strings.Split(only, ","), strconv.Itoa(i+1)) || strings.Contains(m.Name, only) {
			all[i+1] = m
		}
	}
	if len(all) == 0 {
		return fmt.Errorf("there is no mistake %q", only)
	}
	root, err := os.Getwd()
	if err != nil {
		return err
	}
	if _, err := os.Stat("go.mod"); err != nil {
		return errors.New("run it at the root of the module: there is no go.mod here")
	}
	missed := 0
	err = mutants.Run(ctx, root, all, workers, func(r mutants.Result) {
		what := fmt.Sprintf("found after %.1f s by %s", r.After.Round(100*time.Millisecond).Seconds(), r.By)
		switch {
		case r.Mutant.Harmless != "":
			what = "does no harm"
		case r.By == "":
			what = fmt.Sprintf("NOT FOUND by %s of %s", r.Mutant.Run, r.Mutant.Package)
			missed++
		}
		fmt.Printf("%3d  %s\n     %s\n", r.Number, r.Mutant.Name, what)
		if verbose {
			fmt.Println(r.Output)
		}
	})
	if err == nil && missed > 0 {
		err = fmt.Errorf("%d of %d mistakes were not found", missed, len(all))
	}
	return err
}
