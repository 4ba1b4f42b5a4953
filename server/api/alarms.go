package api

import (
	"net/http"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/console"
)

// maxNoteBytes limits the note of an acknowledgement.
const maxNoteBytes = 1000

func checkAcknowledgementNote(note string) error {
	if len(note) > maxNoteBytes {
		return console.Errorf(console.CodeInvalid, "the note has %d bytes; the limit is %d", len(note), maxNoteBytes)
	}
	return nil
}

func (s *Server) alarms(r *http.Request) (any, error) {
	v, err := s.viewFor(r)
	if err != nil {
		return nil, err
	}
	return s.overview.Acknowledged(visibleAlarms(r, v.Alarms)), nil
}

func (s *Server) alarmsByCause(r *http.Request) (any, error) {
	v, err := s.viewFor(r)
	if err != nil {
		return nil, err
	}
	return alarms.ByCause(s.overview.Acknowledged(visibleAlarms(r, v.Alarms))), nil
}

var AcknowledgeAlarm = declare(Declaration{
	Name: "an alarm is acknowledged", Route: "POST /api/v1/alarms/{id}/acknowledge", Summary: "Acknowledge an alarm",
	Roles: staff, Level: 2,
	Audit: logged("acknowledge", "acknowledged", "an alarm[ {alarm}][ with the note {note}]", 0),
}, func(c *call, q *console.AcknowledgeRequest, a *console.Alarm) (_ action, err error) {
	if err := checkAcknowledgementNote(q.Note); err != nil {
		return nil, err
	}
	*a, err = c.findAlarm(c.r)
	return func() error {
		if err := c.record(a.Guest, map[string]any{"alarm": a.ID, "text": a.Text, "note": q.Note}); err != nil {
			return err
		}
		a.Acknowledged = &alarms.Acknowledgement{By: q.Operator, At: time.Now().UTC().Truncate(time.Second), Note: q.Note}
		return c.overview.Acknowledge(c.ctx, *a, a.Acknowledged, q.Operator)
	}, err
})

var UnacknowledgeAlarm = declare(Declaration{
	Name: "an acknowledgement is taken back", Route: "DELETE /api/v1/alarms/{id}/acknowledge", Summary: "Withdraw the acknowledgement of an alarm",
	Roles: staff,
	Audit: logged("withdraw", "withdrew", "the acknowledgement of an alarm[ {alarm}]", 0),
}, func(c *call, q *console.AcknowledgeRequest, a *console.Alarm) (_ action, err error) {
	if *a, err = c.findAlarm(c.r); err != nil || a.Acknowledged == nil {
		return nil, err
	}
	return func() error {
		if err := c.record(a.Guest, map[string]any{"alarm": a.ID, "text": a.Text}); err != nil {
			return err
		}
		a.Acknowledged = nil
		return c.overview.Acknowledge(c.ctx, *a, nil, q.Operator)
	}, nil
})

func (s *Server) findAlarm(r *http.Request) (alarms.Alarm, error) {
	all := visibleAlarms(r, s.overview.BuildView(s.hosts(r)).Alarms)
	i := slices.IndexFunc(all, func(a alarms.Alarm) bool { return a.ID == r.PathValue("id") })
	if i < 0 {
		return alarms.Alarm{}, console.Errorf(console.CodeRefused, "there is no alarm %q: its cause may be gone", r.PathValue("id"))
	}
	return all[i], nil
}

// visibleAlarms returns the alarms that the caller may see, redacted for the caller's role.
func visibleAlarms(r *http.Request, all []alarms.Alarm) []alarms.Alarm {
	return visible(r, slices.DeleteFunc(slices.Clone(all), func(a alarms.Alarm) bool { return !maySeeAlarm(r, a) })).([]alarms.Alarm)
}

// alarmLines formats alarms for the status.
func alarmLines(all []alarms.Alarm) []string {
	texts := make([]string, 0, len(all))
	for _, a := range all {
		texts = append(texts, a.Line())
	}
	return texts
}
