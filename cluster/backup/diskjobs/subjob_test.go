package diskjobs

import (
	"context"
	"errors"
	"testing"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/internal/taskgroup"
)

func TestSubjobReportsWhyItWasStopped(t *testing.T) {
	d := &Manager{deps: Deps{Config: &config.Config{}, Tasks: taskgroup.New(t.Context())}, subjobs: map[string]subjob{}}
	o, stopped := Request{ID: "1", Guest: "g"}, make(chan struct{})
	d.runSubjob(o, "move", func(ctx context.Context, j *job) error {
		j.stop(errors.New("no space"))
		close(stopped)
		return ctx.Err()
	})
	<-stopped
	d.stopSubjob(t.Context(), o)
	if got := d.runSubjob(o, "move", nil).Error; got != "no space" {
		t.Error(got)
	}
}
