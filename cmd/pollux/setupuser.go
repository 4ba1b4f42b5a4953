package main

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/auth/passwd"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// firstUser is the administrator that `pollux setup` creates in a new cluster.
type firstUser struct {
	name, password string // empty if no user is created
	from           passwordOptions
}

// noUser is the answer that skips creating a user.
const noUser = "none"

// askUser determines the first user's name and password, before anything is written.
func (s *setupWizard) askUser(cmd *cobra.Command) (err error) {
	u := &s.user
	possible := s.token == "" && s.service.usable(cmd.Context())
	switch {
	case u.name == "" && u.from.file != "":
		return usagef("--password-file requires --user")
	case u.name != "" && !possible:
		return usagef("--user works only on the first host, when systemd starts the daemon. Omit it and run `pollux user add` once the daemon is running")
	case !possible || s.dryRun:
		return nil
	case u.name != "":
		if err := names.User(u.name); err != nil {
			return usagef("--user: %w", err)
		}
	case !s.prompt.interactive || s.options.NoAPI:
		return nil
	}
	for u.name == "" {
		name, err := s.prompt.question("Name of the first web console user, or "+noUser, "admin")
		if err != nil || name == noUser {
			return err
		}
		if err := names.User(name); err != nil {
			s.prompt.printf("%s\n", textfmt.Text(err.Error()))
			continue
		}
		u.name = name
	}
	for {
		if u.password, err = u.from.read(cmd, u.name); err == nil {
			if err = passwd.CheckPassword(u.name, u.password); err != nil {
				err = usagef("%w", err)
			}
		}
		if err == nil || exitCode(err) != exitUsage || u.from.file != "" || !canPrompt(cmd) {
			return err
		}
		s.prompt.printf("%s\n", textfmt.Text(err.Error()))
	}
}

// electionTimeout limits the wait for a new cluster's only member to elect itself.
const electionTimeout = time.Minute

// addUser creates the user as soon as the daemon has quorum.
func (s *setupWizard) addUser(ctx context.Context, cfg *config.Config) error {
	ctx, cancel := context.WithTimeout(ctx, electionTimeout)
	defer cancel()
	client := s.service.client(cfg)
	for ctx.Err() == nil {
		if status, err := client.Status(ctx); err == nil && status.Quorum.Healthy {
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	r := console.AddUserRequest{Name: s.user.name, Role: auth.Administrator, Password: s.user.password, Operator: operator()}
	if _, err := client.AddUser(ctx, r); err != nil {
		return fmt.Errorf("the cluster was created, but the user was not: %w. Run `pollux user add %s --role administrator --password`", err, textfmt.Shell(r.Name))
	}
	return nil
}
