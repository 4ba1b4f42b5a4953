package main

import (
	"context"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pollux-ha/pollux/console"
)

// A command that changes several settings reads them, applies its flags, and sends all of them with the revision that
// it has read.

func resetFlag(f *pflag.FlagSet) {
	f.Bool("reset", false, "give omitted settings their defaults instead of keeping them")
}

func isReset(cmd *cobra.Command) bool {
	reset, _ := cmd.Flags().GetBool("reset") // false if there is no such flag
	return reset
}

// keepOmitted overwrites the settings that a command's flags are bound to with the current ones, except for the flags
// that were given. It reports whether it did so, which it does not with --reset or if current is nil.
func keepOmitted[T any](cmd *cobra.Command, settings, current *T) bool {
	if current == nil || isReset(cmd) {
		return false
	}
	var given []func() error
	cmd.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
		if list, is := f.Value.(pflag.SliceValue); is && f.Changed {
			values := slices.DeleteFunc(slices.Clone(list.GetSlice()), func(v string) bool { return v == "" })
			given = append(given, func() error { return list.Replace(values) })
		} else if text := f.Value.String(); f.Changed {
			given = append(given, func() error { return f.Value.Set(text) })
		}
	})
	*settings = *current
	for _, set := range given {
		must(set())
	}
	return true
}

// basedOn returns the Revision and Reset of a request that has all settings. Until level 6: a daemon without revisions
// knows neither key, and always replaces everything.
func basedOn(revision string) (string, bool) { return revision, revision != "" }

// findNamed returns the first element of a listing for which is returns true, or nil.
func findNamed[T any](ctx context.Context, list func(context.Context) ([]T, error), is func(T) bool) (*T, error) {
	all, err := list(ctx)
	if i := slices.IndexFunc(all, is); i >= 0 {
		return &all[i], nil
	}
	return nil, err
}

// currentGuest reads the guest that a command's first argument names.
func (p *app) currentGuest(cmd *cobra.Command) (*console.Guest, error) {
	return p.client().Guest(cmd.Context(), cmd.Flags().Arg(0))
}
