package api

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/net/rpc"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

func TestEveryErrorHasItsCode(t *testing.T) {
	for _, tc := range []struct {
		err  error
		code console.Code
	}{
		{fmt.Errorf("x: %w", errdefs.ErrNoGuest), console.CodeNoSuchGuest},
		{fmt.Errorf("x: %w", errdefs.ErrExists), console.CodeExists},
		{fmt.Errorf("x: %w", errdefs.ErrRefused), console.CodeRefused},
		{fmt.Errorf("x: %w", errdefs.ErrUnprotected), console.CodeUnprotected},
		{fmt.Errorf("x: %w", errdefs.ErrTimeout), console.CodeTimeout},
		{fmt.Errorf("x: %w", errdefs.ErrUnreachable), console.CodeUnavailable},
		{errdefs.NoMember("x"), console.CodeRefused},
		{fmt.Errorf("x: %w", rpc.ErrNotSent), console.CodeUnavailable},
		{fmt.Errorf("x: %w", &rpc.RPCError{Code: "failed", Message: "m"}), console.CodeRefused},
		{fmt.Errorf("x: %w", consensus.ErrForbidden), console.CodeRefused},
		{fmt.Errorf("x: %w", consensus.ErrNoQuorum), console.CodeNoQuorum},
		// What is not known is never taken for a timeout, nor for a refusal.
		{fmt.Errorf("%w: %w", consensus.ErrUnknown, context.DeadlineExceeded), console.CodeUnknown},
		{errors.New("x"), console.CodeFailed},
		{console.Errorf(console.CodeNeedsConfirmation, "x"), console.CodeNeedsConfirmation},
	} {
		if got := explain(tc.err); got.Code != tc.code || got.Message == "" || got.Code.HTTPStatus() < 400 {
			t.Errorf("%v: %+v, want %s", tc.err, got, tc.code)
		}
	}
}
