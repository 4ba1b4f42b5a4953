package web

import (
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/alarms"
)

// A page's colour is never better than that of the alarms about its subject, which `pollux status --nagios` reports too.

// subject selects the alarms that a page answers for.
type subject func(v *pageRequest, a *alarm) bool

// withCodes selects alarms by their codes, or by the beginning of a family of codes.
func withCodes(prefixes ...string) subject {
	return func(_ *pageRequest, a *alarm) bool {
		return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(a.Code, p) })
	}
}

var (
	aboutAll        = withCodes("")
	aboutGuests     = withCodes("guest-")
	aboutBackups    = withCodes("backup-", "restore-point-", "retention-", "snapshot")
	aboutSites      = withCodes("site-")
	aboutEncryption = withCodes(alarms.EncryptionKey)
	aboutReceivers  = withCodes(alarms.ReceiverLost, alarms.CollectorLags)
	aboutPlacement  = withCodes(alarms.ReserveLow, alarms.RuleBroken)
	aboutLogs       = withCodes("event-log-", alarms.LogRewritten, alarms.LogWithheld, alarms.LogUnsealed, alarms.HeadsUnsent)
	aboutNetworks   = withCodes("net-", alarms.VLANMissing, alarms.DuplicateIP, alarms.NICLost, alarms.NICWarning, alarms.SwitchControlFrames, alarms.BondDegraded)
	aboutStorage    = withCodes("disk-", alarms.StorageUnavailable, alarms.VolumesUnowned, alarms.SpaceLow, alarms.StateSpaceLow, alarms.SnapshotSpaceLow, alarms.RAIDDegraded)
	aboutCluster    = withCodes(alarms.NoQuorum, alarms.NoSpareVoter, alarms.NoWitness, alarms.VersionsDiffer, alarms.KeyMissing, alarms.CAExpiring)
)

func aboutMembers(v *pageRequest, a *alarm) bool {
	return a.Guest == "" && a.Host != "" || aboutCluster(v, a)
}
func aboutThisGuest(v *pageRequest, a *alarm) bool  { return a.Guest == v.PathValue("name") }
func aboutThisMember(v *pageRequest, a *alarm) bool { return a.Host == v.PathValue("name") }

// alarmsAbout returns a subject's alarms and those that they have caused, the urgent ones first. An acknowledged alarm
// counts, because its cause is still there.
func (v *pageRequest) alarmsAbout(about subject) ([]notice, error) {
	all, err := v.notices()
	byID := make(map[string]*alarm, len(all))
	for i := range all {
		byID[all[i].ID] = &all[i].alarm
	}
	var found []notice
	for _, n := range all {
		for a, depth := &n.alarm, 0; a != nil && depth < len(all); a, depth = byID[a.Because], depth+1 { // bounded, in case of a cycle
			if about(v, a) {
				found = append(found, n)
				break
			}
		}
	}
	return urgentFirst(found), err
}

func urgentFirst(all []notice) []notice {
	slices.SortStableFunc(all, func(a, b notice) int { return weight(toneOfAlarm(a.Severity)) - weight(toneOfAlarm(b.Severity)) })
	return all
}

// worse returns the more alarming of two tones. The zero tone is the least alarming.
func worse(a, b tone) tone {
	if a == "" || b != "" && weight(b) < weight(a) {
		return b
	}
	return a
}

// alarmsUnderHeading is how many alarms a page names that has no list of them.
const alarmsUnderHeading = 2

// judge gives a view the colour of its page's alarms.
func (v *pageRequest) judge(o *view, p page) {
	if p.about == nil {
		return
	}
	found, err := v.alarmsAbout(p.about)
	if err != nil && o.Tone == toneOK {
		o.Tone, o.Lead = toneNeutral, strings.TrimSpace(o.Lead+" The alarms could not be read.")
	}
	if len(found) == 0 {
		return
	}
	if o.Tone = worse(o.Tone, toneOfAlarm(found[0].Severity)); !p.listsAlarms {
		lines := fold(found)
		o.Alarms = lines[:min(len(lines), alarmsUnderHeading)]
		o.MoreAlarms = len(lines) - len(o.Alarms)
	}
}
