package daemon

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/pollux-ha/pollux/cluster/guests/backupjobs"
	"github.com/pollux-ha/pollux/cluster/guests/consoles"
	"github.com/pollux-ha/pollux/cluster/guests/exports"
	"github.com/pollux-ha/pollux/cluster/guests/library"
	"github.com/pollux-ha/pollux/cluster/guests/restores"
	"github.com/pollux-ha/pollux/cluster/guests/volumes"
	"github.com/pollux-ha/pollux/cluster/host/storage"
	"github.com/pollux-ha/pollux/cluster/host/support"
	"github.com/pollux-ha/pollux/cluster/monitor"
	"github.com/pollux-ha/pollux/cluster/net/survey"
	"github.com/pollux-ha/pollux/cluster/net/wire"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/peers/availability"
	"github.com/pollux-ha/pollux/cluster/peers/history"
	"github.com/pollux-ha/pollux/cluster/peers/keyring"
	"github.com/pollux-ha/pollux/cluster/peers/recorder"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/seal/notary"
)

// call is something that members ask of each other.
type call struct {
	name string
	from []pki.Role // who may ask it
	wire.Handler
}

var (
	// A witness may ask nearly all that a host may: operators give orders there, too.
	everyMember = []pki.Role{pki.RoleHost, pki.RoleWitness}
	hostsOnly   = []pki.Role{pki.RoleHost}
)

// calls are all that other members may ask of this one.
func (d *Daemon) calls() []call {
	return []call{
		{peers.Call, everyMember, d.teller().Answer},
		{peers.HearsayCall, everyMember, d.reports.AnswerHearsay},
		{"order", everyMember, d.guests.Orders.Answer},
		{stopCall, everyMember, d.answerStop},
		{"agent", everyMember, d.guests.Agents.Answer},
		{"console", everyMember, d.guests.Consoles.Answer},
		{"type", everyMember, d.guests.Consoles.AnswerType},
		{consoles.ScreenCall, everyMember, d.guests.Consoles.AnswerScreen},
		{"hold", everyMember, d.guests.Hosts.AnswerRoom},
		{backupjobs.DirectoryCall, everyMember, d.guests.Backups.AnswerDirectory},
		{backupjobs.MountCall, everyMember, d.guests.Backups.AnswerMount},
		{"survey", everyMember, d.preflight.Answer},
		{support.Call, everyMember, d.answerSupport},
		{support.GuestDataCall, everyMember, d.answerGuestData},
		{"contacts", everyMember, d.discovery.Answer},
		{"clock", everyMember, func(context.Context, pki.Peer, []byte) (any, error) { return survey.Read() }},
		{"gauge", hostsOnly, d.preflight.Listen}, // of a replication link, which a witness has not
		{monitor.FramesCall, hostsOnly, d.monitor.AnswerFrames},
		{keyring.StatusCall, everyMember, d.keyring.AnswerStatus},
		{keyring.SecretsCall, hostsOnly, d.keyring.AnswerSecrets},
		{storage.Call, everyMember, d.answerStorage},
		{volumes.Call, everyMember, d.guests.Volumes.Answer},
		{"images", everyMember, d.guests.Hosts.AnswerImages},
		{exports.OpenCall, everyMember, d.guests.Points.AnswerOpen},
		{exports.ReadCall, everyMember, d.guests.Points.AnswerRead},
		{library.ReadCall, hostsOnly, d.guests.Library.AnswerRead},
		{library.ProgressCall, everyMember, d.guests.Library.AnswerProgress},
		{restores.Call, everyMember, d.guests.DiskJobs.Answer},
		{restores.RefreshCall, hostsOnly, d.guests.DiskJobs.AnswerRefresh},
		{notary.HeadsCall, everyMember, d.notary.AnswerHeads},
		{notary.RecordsCall, everyMember, d.notary.AnswerRecords},
		{notary.ConfirmCall, everyMember, d.notary.AnswerConfirm},
		{notary.AcceptCall, everyMember, d.notary.AnswerAccept},
		{loadCall, everyMember, d.answerLoad},
		{recorder.Call, everyMember, d.series.Answer},
		{history.Call, everyMember, d.history.Answer},
		{"renew", everyMember, d.certificates.Asked},
		{availability.EvidenceCall, everyMember, d.availability.AnswerEvidence},
		{availability.Call, everyMember, d.availability.Answer},
		{availability.ComparedCall, everyMember, d.availability.AnswerCompared},
		{availability.EventsCall, everyMember, d.availability.AnswerEvents},
	}
}

// handlers answer the calls, each to the members that may ask it.
func handlers(calls []call) map[string]wire.Handler {
	all := map[string]wire.Handler{}
	for _, c := range calls {
		all[c.name] = func(ctx context.Context, from pki.Peer, body []byte) (any, error) {
			if !slices.Contains(c.from, from.Role) {
				return nil, &wire.RPCError{Status: http.StatusForbidden, Code: "forbidden", Message: fmt.Sprintf("%s is a %s, and %q is for: %v", from.Name, from.Role, c.name, c.from)}
			}
			return c.Handler(ctx, from, body)
		}
	}
	return all
}
