package member

import (
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/console"
)

func TestCurrentDisksAreDiscardedOnlyOnRequest(t *testing.T) {
	t.Parallel()
	a, _, w := trio(t)
	ctx, api, p, s := t.Context(), w.client, &planned{T: t, a: a}, spec()
	s.Disks[0].SizeBytes = 1 << 20
	w.make("g", s, protectedBy("a", "b"))
	w.does(api.Snapshot(ctx, "g", console.SnapshotRequest{Snapshot: "s", Host: "b"}))
	point := w.points(restorepoint.Good)[0].ID
	w.halts("g")
	refused := func(noUndo bool, wantTexts ...string) {
		t.Helper()
		requireError(t, "revert", second(api.Revert(ctx, "g", console.RestoreRequest{Snapshot: "s", Confirm: "g", NoUndo: noUndo})), console.CodeRefused, wantTexts...)
		requireError(t, "restore", second(api.Restore(ctx, "g", console.RestoreRequest{Point: point, Confirm: "g", NoUndo: noUndo})), console.CodeRefused, wantTexts...)
	}

	p.a.stop() // it has the current disks
	w.eventually("the others have a quorum", func() bool { return second(api.PlaceHold(ctx, console.HoldRequest{All: true})) == nil })
	refused(false, "can't be kept as an undo point", "on hold")
	refused(true, "on hold", "backup release --all")
	p.ok(api.ReleaseHold(ctx, console.HoldRequest{All: true}))
	refused(false, "can't be kept as an undo point", "--no-undo")
	p.ok(api.Revert(ctx, "g", console.RestoreRequest{Snapshot: "s", NoUndo: true, DryRun: true}))

	p.a.start()
	p.a.catchesUp()
	p.ok(api.PlaceHold(ctx, console.HoldRequest{Guest: "g"}))
	refused(true, "on hold")
	w.eventually("a can keep its disks", func() bool {
		return second(api.Revert(ctx, "g", console.RestoreRequest{Snapshot: "s", DryRun: true})) == nil
	})
	w.does(api.Revert(ctx, "g", console.RestoreRequest{Snapshot: "s", Confirm: "g"}))
	w.eventually("the undo point is listed", func() bool {
		list, err := api.RestorePoints(ctx, "g")
		return err == nil && slices.ContainsFunc(list.Points, func(p console.RestorePoint) bool { return p.Kind == restorepoint.Undo && p.Hosts[0] == "a" })
	})
}
