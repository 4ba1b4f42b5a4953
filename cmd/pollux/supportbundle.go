package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/host/support"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/server/api"
	"github.com/pollux-ha/pollux/server/supportbundle"
	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/cpu/profile"
)

func (p *app) supportBundleCommand() *cobra.Command {
	var configPath string
	var members, guestData []string
	cmd := &cobra.Command{
		Use:   "support-bundle [FILE]",
		Short: "Write a diagnostics archive of all members for a bug report",
		Long: `Writes a tar.gz archive with the cluster's status and each member's version, configuration, logs and hardware. The
default FILE is pollux-support-TIME.tar.gz. An existing file is not overwritten, and nothing is uploaded.

The archive has no keys, passwords, tokens, kernel command lines or notes, and guest data only with
--guest-data. It does have names, addresses, paths and serial numbers.

It needs no quorum. If the local daemon is down, it collects this machine's files as found by --config. Whatever is
missing is printed and listed in the archive's README.txt; the exit code is still 0. With --api it needs an
administrator's token.`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			root := supportbundle.Name()
			path := root + ".tar.gz"
			if len(args) > 0 {
				path = args[0]
			}
			o := supportbundle.Options{Client: p.client(), Version: binaryVersion(), Members: members, GuestData: guestData, Operator: operator(), AsViewer: api.AsViewer}
			if p.remote == nil {
				o.Extra = kvmProfile()
				o.Local = func(ctx context.Context) (string, hostinfo.Support) { return localSupport(ctx, configPath) }
			}
			result, err := writeBundle(cmd.Context(), path, root, o)
			if errors.Is(err, supportbundle.ErrNoMember) {
				return usagef("--member: %w; `pollux status` lists the members", err)
			}
			if errors.Is(err, supportbundle.ErrNoGuest) {
				return usagef("--guest-data: %w; `pollux status` lists the guests", err)
			}
			if err != nil {
				return err
			}
			answer := struct {
				File string `json:"file"`
				supportbundle.Result
			}{path, result}
			return p.write(cmd.OutOrStdout(), answer, func(w io.Writer) {
				for _, what := range result.Missing {
					fmt.Fprintln(w, "missing:", textfmt.Text(what))
				}
				fmt.Fprintf(w, "wrote %s (members: %s)\n", textfmt.Text(path), strings.Join(result.Members, ", "))
				if len(result.GuestData) > 0 {
					fmt.Fprintf(w, "it contains guest data of %s: review guest-data/ before you share it\n", strings.Join(result.GuestData, ", "))
				}
			})
		},
	}
	configFlag(cmd, &configPath)
	cmd.Flags().StringSliceVar(&members, "member", nil, "collect only from these members (default: all)")
	cmd.Flags().StringSliceVar(&guestData, "guest-data", nil, "add these guests' screens, serial output and general registers (audited)")
	return p.withOutput(cmd)
}

// writeBundle creates the file, and removes it if the bundle is not completed.
func writeBundle(ctx context.Context, path, root string, o supportbundle.Options) (supportbundle.Result, error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return supportbundle.Result{}, usagef("%s already exists: choose another file name", path)
	}
	if err != nil {
		return supportbundle.Result{}, err
	}
	result, err := supportbundle.Write(ctx, f, root, o)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return result, errors.Join(err, os.Remove(path))
	}
	return result, nil
}

// localSupport collects this member's part of the bundle without its daemon.
func localSupport(ctx context.Context, configPath string) (string, hostinfo.Support) {
	cfg, err := support.LoadConfig(configPath)
	part := support.Collect(ctx, cfg, binaryVersion(), nil, nil)
	part.Missing = append(part.Missing, "the state of guest processes: only the daemon can query them")
	if err != nil {
		part.Missing = append(part.Missing, "configuration: "+err.Error())
	}
	return cfg.Name, part
}

// kvmProfile returns what `pollux qualify --profile` prints.
func kvmProfile() (part hostinfo.Support) {
	const name = "kvm-profile.txt"
	found, err := vmm.Profile()
	if found != nil {
		var text strings.Builder
		err = errors.Join(err, profile.Write(&text, found))
		part.Files = []hostinfo.SupportFile{{Name: name, Text: text.String()}}
	}
	if err != nil {
		part.Missing = []string{name + ": " + err.Error()}
	}
	return part
}
