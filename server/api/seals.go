package api

import (
	"cmp"
	"net/http"
	"strings"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/events/cosign"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/server/api/openapi"
)

func (s *Server) seals(*http.Request) (any, error) { return s.sealed(), nil }

func (s *Server) sealed() console.Seals {
	held := s.d.Cosigner().Status()
	all := console.Seals{Member: s.d.Name(), Logs: []console.SealedLog{}, Findings: []console.SealFinding{}}
	for _, l := range held.Logs {
		name := l.Head.Log
		_, belongs := s.d.Node().Member(name.Member)
		one := console.SealedLog{
			Log: name.Dir(), Origin: name.String(), Member: name.Member, Kind: string(name.Kind), Key: l.Key.String(), Current: l.Current && (belongs || name.Member == all.Member),
			Records: l.Head.Size, Bytes: l.Bytes, Root: l.Head.Root.String(), Cosigned: l.Cosigned, Cosigners: []string{},
		}
		for _, c := range l.Cosigners {
			if one.Cosigners = append(one.Cosigners, cmp.Or(c.Key.Member(), c.Key.Name)); c.At.After(one.At) {
				one.At = c.At
			}
		}
		all.Logs = append(all.Logs, one)
	}
	for _, f := range held.Findings {
		all.Findings = append(all.Findings, console.SealFinding{Member: f.Member, Text: f.Text, At: f.At, Accepted: f.Accepted})
	}
	return all
}

// sealed adds the metrics of the current members' logs, as this member holds them.
func (e *exposition) sealed(all console.Seals) {
	for _, l := range all.Logs {
		if l.Current {
			e.gauge("pollux_log_records", float64(l.Records), l.Member, l.Kind)
			e.gauge("pollux_log_cosigned_records", float64(l.Cosigned), l.Member, l.Kind)
		}
	}
}

// checkFreeText returns an error if a user's text is unfit for the event log.
func checkFreeText(what, text string) error {
	switch {
	case strings.TrimSpace(text) == "":
		return console.Errorf(console.CodeInvalid, "%s is missing", what)
	case len(text) > cosign.MaxTextBytes:
		return console.Errorf(console.CodeInvalid, "%s has %d bytes; the limit is %d", what, len(text), cosign.MaxTextBytes)
	case textfmt.Text(text) != text:
		return console.Errorf(console.CodeInvalid, "%s has unprintable characters: specify one line of text", what)
	}
	return nil
}

var AcceptLog = declare(Declaration{
	Name: "accept a member's log", Route: "POST /api/v1/seals/accept", Summary: "Accept a change to a member's logs, with a reason",
	Roles: admins, Quiet: true,
	Audit: logged("accept", "accepted", "the changes to a member's log[, {name}]", 0),
}, func(c *call, q *console.AcceptRequest, out *console.Accepted) (action, error) {
	if err := checkFreeText("the reason", q.Reason); err != nil {
		return nil, err
	}
	report := func(done cosign.Accepted, err error) error {
		if err == nil && done.Findings == 0 && len(done.Away) == 0 {
			return console.Errorf(console.CodeRefused, "no member has an alarm or an unexplained note about the logs of %q: `pollux events seals` shows what was found", textfmt.Short(q.Name, cosign.MaxTextBytes))
		}
		*out = console.Accepted{Member: q.Name, Findings: done.Findings, Away: done.Away}
		return err
	}
	if q.DryRun { // other members can't be asked without accepting, so their findings are missing here
		return nil, report(c.d.Cosigner().WouldAccept(c.ctx, q.Name))
	}
	return func() error {
		return report(c.d.Cosigner().Accept(c.ctx, q.Name, q.Reason, operations.Name(q.Operator)))
	}, nil
})

var ArchiveLogs = declare(Declaration{
	Name: "archive the logs", Route: "POST /api/v1/seals/archive", Summary: "Download an archive of all sealed logs",
	Roles: readers, stream: &openapi.Body{Media: "application/x-tar"}, Quiet: true,
	Audit: logged("archive", "archived", "the sealed logs", 0),
}, func(c *call, q *console.ArchiveRequest, _ *struct{}) (action, error) {
	return func() error {
		contents, err := c.d.Cosigner().Export(c.ctx, q.For, operations.Name(q.Operator))
		c.response = page(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", c.op.stream.Media)
			if err := contents.Write(deadlineWriter{w, r}); err != nil {
				c.log.Warn("an archive download was interrupted", zap.Error(err))
				panic(http.ErrAbortHandler) // the caller notices that it is not complete
			}
		})
		return err
	}, checkFreeText("the archive's purpose", q.For)
})
