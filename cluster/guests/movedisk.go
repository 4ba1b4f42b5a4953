package guests

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/pollux-ha/pollux/cluster/backup/diskjobs"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// planMove asks each host of a stopped guest whether it can move its copy of a disk.
func (r *Restores) planMove(ctx context.Context, o diskjobs.Request) (p Plan, err error) {
	a, err := r.p.Node.Find(o.Guest)
	if err != nil {
		return p, err
	}
	o.ID, o.Created, o.Term = consensus.NewID(), a.Created, a.Term
	if _, why := a.Preview(o.MoveCommand()); why != "" {
		return p, refuse(errors.New(why))
	}
	if _, err := r.Admit(ctx, o, ""); err != nil {
		return p, err
	}
	p.Request, o.Kind = o, diskjobs.CheckMove
	for _, answer := range r.ask(ctx, o, a.Spec.Hosts...) {
		switch {
		case answer.err == nil:
			p.MoveHosts, p.Warnings = append(p.MoveHosts, answer.host), append(p.Warnings, answer.Warnings...)
			if p.Needs == nil && (p.Host == "" || answer.Named != nil) {
				p.Host, p.Needs = answer.host, answer.Named
			}
		case r.p.reachable(answer.host):
			return p, refuse(errors.New(answer.failure()))
		default:
			p.Warnings = append(p.Warnings, answer.host+" is down, so its copy stays where it is: run the command again when it is back")
		}
	}
	switch {
	case p.Host == "":
		return p, refuse(errors.New("none of the guest's hosts is responding"))
	case p.Needs == nil && a.Spec.Disks[o.Disk].StorageName() == o.Storage:
		return p, errdefs.At("storage", refuse(errors.New(strings.Join(append([]string{fmt.Sprintf("disk %d is already on storage %s", o.Disk, o.Storage)}, p.Warnings...), "; "))))
	case p.Needs != nil:
		p.Notes = []string{"existing snapshots stay on the old storage"}
	}
	return p, nil
}
