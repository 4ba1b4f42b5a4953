package alarmrules

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/clusterview"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

const (
	// caWarning and certificateWarning are how long before an expiry there is an alarm. Daemons renew theirs long before that.
	caWarning          = 365 * 24 * time.Hour
	certificateWarning = 30 * 24 * time.Hour
	// A token raises an alarm during the last third of its lifetime, for two weeks at most.
	maxTokenWarning     = 14 * 24 * time.Hour
	tokenWarningDivisor = 3
	unresponsiveRemedy  = "start its daemon there (`systemctl start pollux`), or repair the machine or its network"
)

// voters raises an alarm for each voter or standby voter that is not responding.
func voters(members []clusterview.Member, hosts map[string]peers.HostInfo) (all []alarms.Alarm) {
	for _, m := range members {
		if _, answers := hosts[m.Name]; answers {
			continue
		}
		var a alarms.Alarm
		switch {
		case m.Voter:
			a = raise(alarms.Alarm{Code: alarms.VoterSilent, Host: m.Name}, fmt.Sprintf("the voter %s is not responding", m.Name), unresponsiveRemedy)
		case m.Standby && m.Role == pki.RoleHost:
			a = raise(alarms.Alarm{Code: alarms.StandbySilent, Host: m.Name}, fmt.Sprintf("host %s is not responding", m.Name), unresponsiveRemedy)
		case m.Standby:
			a = raise(alarms.Alarm{Code: alarms.StandbySilent, Host: m.Name}, fmt.Sprintf("the standby voter %s is not responding", m.Name), unresponsiveRemedy)
		default:
			continue
		}
		all = append(all, a.WithFirstSeen(m.Silent).WithLine(a.Text))
	}
	return all
}

// quorum raises alarms if the quorum is lost or at risk.
func quorum(self string, members []clusterview.Member, q clusterview.Quorum) (all []alarms.Alarm) {
	witness := slices.ContainsFunc(members, func(m clusterview.Member) bool { return m.Role == pki.RoleWitness })
	switch {
	case q.Voters == 0: // the first seconds of a machine that has just joined
		all = append(all, raise(alarms.Alarm{Code: alarms.MembersNotFound, Host: self}, fmt.Sprintf("%s is connecting to the cluster, and has not reached the other members yet", self),
			"if this persists, check that their daemons are running and that no firewall blocks them"))
	case !q.Healthy:
		a := raise(alarms.Alarm{Code: alarms.NoQuorum}, "no quorum: a guest that loses its host now stops, to avoid a split brain", "bring the missing voters back")
		all = append(all, a.WithLine(a.Text))
		if len(q.Unmet) > 0 {
			all = append(all, raise(alarms.Alarm{Code: alarms.MembersNotFound, Host: self}, fmt.Sprintf("%s has not found %s since its start", self, strings.Join(q.Unmet, ", ")),
				"switch them on or, if all members have new addresses, add one of them to peers in its configuration"))
		}
	case len(members) > 1 && q.Tolerates == 0:
		all = append(all, raise(alarms.Alarm{Code: alarms.NoSpareVoter}, "losing one more voter would lose quorum", "bring the missing voters back, or add a witness").WithSeparator("; "))
	case len(members) > 1 && !witness:
		a := raise(alarms.Alarm{Code: alarms.NoWitness}, "the cluster has no witness: losing one host can lose quorum", "add one (`pollux token NAME --role witness`)")
		all = append(all, a.WithLine(a.Text))
	}
	return all
}

// keys raises alarms about the CA key, based on the reports in hosts.
func keys(hosts map[string]peers.HostInfo, members []clusterview.Member) []alarms.Alarm {
	var issuers []string
	copied := false
	for name, info := range hosts {
		if c := info.Certificate; c != nil {
			copied = copied || c.Copy != nil
			if c.Issuer {
				issuers = append(issuers, name)
			}
		}
	}
	if len(issuers) == 0 { // only a host that does not respond can have it
		for _, m := range members {
			if _, responds := hosts[m.Name]; !responds && m.Role == pki.RoleHost {
				issuers = append(issuers, m.Name)
			}
		}
	}
	switch {
	case len(issuers) == 1 && !copied && len(hosts) > 0:
		return []alarms.Alarm{raise(alarms.Alarm{Code: alarms.KeyNotCopied, Host: issuers[0]}, "the CA's key exists only on "+issuers[0],
			"keep a copy of its pki/ca.key elsewhere, and confirm it with `pollux cert confirm FILE`")}
	case len(issuers) == 0 && len(members) > 0 && len(hosts) >= len(members):
		return []alarms.Alarm{raise(alarms.Alarm{Code: alarms.KeyMissing}, "no member has the CA's key",
			"members can't join and certificates can't be renewed until you restore your copy to pki/ca.key on one of the hosts")}
	}
	return nil
}

// certificates raises alarms for certificates that expire soon.
func certificates(hosts map[string]peers.HostInfo, ca peers.Certificate, now time.Time) (all []alarms.Alarm) {
	if left := ca.CA.NotAfter.Sub(now); left < caWarning {
		all = append(all, raise(alarms.Alarm{Code: alarms.CAExpiring}, "the cluster's CA expires on "+ca.CA.NotAfter.Format(time.DateOnly), "after that the members can't communicate, and you must create a new cluster"))
	}
	for name, info := range hosts {
		if c := info.Certificate; c != nil && c.NotAfter.Sub(now) < certificateWarning {
			all = append(all, raise(alarms.Alarm{Code: alarms.CertificateExpiring, Host: name},
				fmt.Sprintf("the certificate of %s expires on %s and could not be renewed", name, c.NotAfter.Format(time.DateOnly)), "check that the host with the CA's key is reachable"))
		}
	}
	return all
}

// tokens raises alarms for tokens that expire soon or have expired. Not every role may see them.
func tokens(users []auth.User, now time.Time) (all []alarms.Alarm) {
	for _, u := range users {
		if u.ExpiresUnix == 0 || !u.HasToken() {
			continue
		}
		end := time.Unix(u.ExpiresUnix, 0)
		remedy := fmt.Sprintf("`pollux user renew %s` issues a new one, `pollux user remove %s` removes the user", textfmt.Shell(u.Name), textfmt.Shell(u.Name))
		switch left := end.Sub(now); {
		case left <= 0:
			all = append(all, raise(alarms.Alarm{Code: alarms.TokenExpired, Subject: u.Name, Since: end.UTC()}, fmt.Sprintf("the token of user %s expired on %s", u.Name, end.UTC().Format(time.DateOnly)), remedy))
		case left < min(maxTokenWarning, u.Lifetime()/tokenWarningDivisor):
			all = append(all, raise(alarms.Alarm{Code: alarms.TokenExpiring, Subject: u.Name}, fmt.Sprintf("the token of user %s expires on %s", u.Name, end.UTC().Format("2006-01-02 15:04 UTC")), remedy))
		}
	}
	return all
}
