package daemon

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/pollux-ha/pollux/cluster/availability/observer"
	"github.com/pollux-ha/pollux/cluster/backup/backupjobs"
	"github.com/pollux-ha/pollux/cluster/backup/diskjobs"
	"github.com/pollux-ha/pollux/cluster/backup/exports"
	"github.com/pollux-ha/pollux/cluster/backup/keyring"
	"github.com/pollux-ha/pollux/cluster/events/cosign"
	"github.com/pollux-ha/pollux/cluster/events/history"
	"github.com/pollux-ha/pollux/cluster/failover/netreplay"
	"github.com/pollux-ha/pollux/cluster/guests/consoles"
	"github.com/pollux-ha/pollux/cluster/guests/volumes"
	"github.com/pollux-ha/pollux/cluster/health/monitor"
	"github.com/pollux-ha/pollux/cluster/host/diskusage"
	"github.com/pollux-ha/pollux/cluster/host/inventory"
	"github.com/pollux-ha/pollux/cluster/host/support"
	"github.com/pollux-ha/pollux/cluster/images/library"
	"github.com/pollux-ha/pollux/cluster/metrics/collector"
	"github.com/pollux-ha/pollux/cluster/net/rpc"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/site/sitesync"
)

// call is an RPC that a member serves to other members.
type call struct {
	name string
	from []pki.Role // roles that may call it
	rpc.Handler
}

var (
	// A witness may make nearly every call that a host may, because it accepts operations too.
	everyMember = []pki.Role{pki.RoleHost, pki.RoleWitness}
	hostsOnly   = []pki.Role{pki.RoleHost}
)

// calls returns all RPCs that this member serves.
func (d *Daemon) calls() []call {
	return []call{
		{peers.Call, everyMember, d.newStatusServer().Answer},
		{peers.RelayedCall, everyMember, d.reports.AnswerRelayed},
		{"order", everyMember, d.guests.Dispatcher.Answer},
		{stopCall, everyMember, d.answerStop},
		{"agent", everyMember, d.guests.Agents.Answer},
		{"console", everyMember, d.guests.Consoles.Answer},
		{"type", everyMember, d.guests.Consoles.AnswerType},
		{consoles.ScreenCall, everyMember, d.guests.Consoles.AnswerScreen},
		{"hold", everyMember, d.guests.Hosts.AnswerCapacity},
		{backupjobs.DirectoryCall, everyMember, d.guests.Backups.AnswerDirectory},
		{backupjobs.SurveyCall, everyMember, d.guests.Backups.AnswerSurvey},
		{backupjobs.MountCall, everyMember, d.guests.Backups.AnswerMount},
		{"survey", everyMember, d.preflight.Answer},
		{support.Call, everyMember, d.answerSupport},
		{support.GuestDataCall, everyMember, d.answerGuestData},
		{"contacts", everyMember, d.discovery.Answer},
		{"clock", everyMember, func(context.Context, pki.Peer, []byte) (any, error) { return inventory.Read() }},
		{"gauge", hostsOnly, d.preflight.Listen}, // measures a replication link; a witness has none
		{monitor.FramesCall, hostsOnly, d.monitor.AnswerFrames},
		{netreplay.Call, hostsOnly, d.supervisors.AnswerFrames},
		{keyring.StatusCall, everyMember, d.keyring.AnswerStatus},
		{keyring.SecretsCall, hostsOnly, d.keyring.AnswerSecrets},
		{diskusage.Call, everyMember, d.answerStorage},
		{volumes.Call, everyMember, d.guests.Volumes.Answer},
		{"images", everyMember, d.guests.Hosts.AnswerImages},
		{exports.OpenCall, everyMember, d.guests.Points.AnswerOpen},
		{exports.ReadCall, everyMember, d.guests.Points.AnswerRead},
		{library.ReadCall, hostsOnly, d.guests.Library.AnswerRead},
		{library.ProgressCall, everyMember, d.guests.Library.AnswerProgress},
		{diskjobs.Call, everyMember, d.guests.DiskJobs.Answer},
		{diskjobs.RefreshCall, hostsOnly, d.guests.DiskJobs.AnswerRefresh},
		{sitesync.ReportCall, everyMember, d.guests.Sites.AnswerReport},
		{cosign.HeadsCall, everyMember, d.cosigner.AnswerHeads},
		{cosign.RecordsCall, everyMember, d.cosigner.AnswerRecords},
		{cosign.ConfirmCall, everyMember, d.cosigner.AnswerConfirm},
		{cosign.AcceptCall, everyMember, d.cosigner.AnswerAccept},
		{loadCall, everyMember, d.answerLoad},
		{collector.Call, everyMember, d.series.Answer},
		{history.Call, everyMember, d.history.Answer},
		{"renew", everyMember, d.certificates.AnswerRenew},
		{observer.Call, everyMember, d.availability.Answer},
		{observer.ComparedCall, everyMember, d.availability.AnswerCompared},
	}
}

// handlers returns the calls' handlers by name, each wrapped in a check of the caller's role.
func handlers(calls []call) map[string]rpc.Handler {
	all := map[string]rpc.Handler{}
	for _, c := range calls {
		all[c.name] = func(ctx context.Context, from pki.Peer, body []byte) (any, error) {
			if !slices.Contains(c.from, from.Role) {
				return nil, &rpc.RPCError{Status: http.StatusForbidden, Code: "forbidden", Message: fmt.Sprintf("%s is a %s, and %q is for: %v", from.Name, from.Role, c.name, c.from)}
			}
			return c.Handler(ctx, from, body)
		}
	}
	return all
}
