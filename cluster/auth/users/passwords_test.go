package users

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/auth/passwd"
	"github.com/pollux-ha/pollux/cluster/auth/sessions"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// meanwhile has something happen when its context is first waited for: in a change, between what it has read and what it writes.
type meanwhile struct {
	context.Context
	happens func()
}

func (m meanwhile) Done() <-chan struct{} {
	m.happens()
	return m.Context.Done()
}

// When a new password and new one-time codes are set concurrently, neither undoes the other.
func TestAPasswordAndCodesAtOnce(t *testing.T) {
	s := alone(t)
	ctx := t.Context()
	if _, err := s.AddWithPassword(ctx, "ada", auth.Operator, "the first password", ""); err != nil {
		t.Fatal(err)
	}
	changes := sync.OnceFunc(func() {
		if _, err := s.SetPassword(ctx, "ada", "the second password", ""); err != nil {
			t.Error(err)
		}
	})
	if _, err := s.SetCodes(meanwhile{ctx, changes}, "ada", false, ""); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("codes beside a password that was replaced: %v", err)
	}
	u, _ := s.user("ada")
	if _, err := s.PasswordSigner(u, "the second password"); err != nil {
		t.Errorf("the second password: %v", err)
	}
	if _, err := s.SetCodes(ctx, "ada", false, ""); err != nil {
		t.Error(err)
	}
	if _, err := s.SetPassword(ctx, "ada", "the third password", ""); err != nil {
		t.Error(err)
	}
	if _, _, codes := s.LoginMethods(u); !codes {
		t.Error("a new password has ended the codes")
	}
}

// A session that was ended by a password change is no longer listed, even if both happened within a second or its
// member's clock was ahead.
func TestTheListKnowsWhatAPasswordHasEnded(t *testing.T) {
	s := alone(t)
	ctx := t.Context()
	if _, err := s.AddWithPassword(ctx, "ada", auth.Operator, "the first password", ""); err != nil {
		t.Fatal(err)
	}
	begin := func(id string) {
		t.Helper()
		now := time.Now().Add(time.Minute)
		if err := s.ListSession(ctx, sessions.Grant{ID: id, User: "ada", Way: sessions.ByPassword, Begun: now.Unix(), Ends: now.Add(time.Hour).Unix()}, 10); err != nil {
			t.Fatal(err)
		}
	}
	begin("first")
	begin("unverified")
	if err := s.SetSecret(ctx, "ada", passwd.NewSecret(), "first", ""); err != nil {
		t.Fatal(err)
	}
	if all := s.Sessions(); len(all) != 1 || all[0].ID != "first" {
		t.Errorf("with the password that it was begun with: %+v", all)
	}
	if _, err := s.SetPassword(ctx, "ada", "the second password", ""); err != nil {
		t.Fatal(err)
	}
	begin("second")
	if all := s.Sessions(); len(all) != 1 || all[0].ID != "second" {
		t.Errorf("with another password: %+v", all)
	}
}
