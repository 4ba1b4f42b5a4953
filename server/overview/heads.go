package overview

import (
	"context"
	"errors"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/audit/seal"
	"github.com/pollux-ha/pollux/server/notify"
)

// sendHeads sends the heads of the sealed logs to external receivers until ctx is done.
func (o *Overview) sendHeads(ctx context.Context) {
	n := o.d.Cosigner()
	o.notifier.RunHeads(ctx, notify.Heads{
		All: n.Cosigned,
		Last: func(ctx context.Context, receiver string) (at time.Time) {
			recent := audit.Filter{Kinds: []audit.Kind{audit.LogSeal}, Since: time.Now().Add(-24 * time.Hour)}
			for e, err := range o.d.Events().Events(ctx, audit.Query{Filter: recent}) {
				if err == nil && e.Detail["what"] == seal.SentOut && e.Detail["to"] == receiver && e.Detail["error"] == nil {
					at = e.Time
				}
			}
			return at
		},
		Note: func(receiver string, err error) {
			detail := map[string]any{"what": seal.SentOut, "to": receiver}
			if err != nil {
				detail["error"] = err.Error()
			}
			o.d.Records().Note(audit.LogSeal, "", 0, detail)
		},
		Failing: func(receiver string, err error) {
			if err != nil { // the server's reply is for operators only, and all users see alarms
				err = errUndelivered
			}
			n.Unsent("the receiver "+receiver, err)
		},
	})
}

var errUndelivered = errors.New("run `pollux alert test` on this member for details")
