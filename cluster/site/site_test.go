package site

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

var now = time.Date(2026, 12, 24, 0, 0, 0, 0, time.UTC)

func ago(days int) time.Time { return now.AddDate(0, 0, -days) }

func TestExpired(t *testing.T) {
	for name, c := range map[string]struct {
		all  []Arrival
		want string
	}{
		"the only one, however old":          {[]Arrival{{Folder: "a", At: ago(99)}}, ""},
		"a later one has been here for long": {[]Arrival{{Folder: "a", At: ago(40)}, {Folder: "b", At: ago(30)}, {Folder: "c", At: ago(14)}, {Folder: "c", At: ago(1)}}, "a b"},
		"a flood after a long silence":       {[]Arrival{{Folder: "good", At: ago(99)}, {Folder: "x", At: ago(13)}, {Folder: "y", At: ago(1)}, {Folder: "z", At: now}}, ""},
		"one that is dated back":             {[]Arrival{{Folder: "x", At: now}, {Folder: "good", At: ago(99)}}, ""},
		"a damaged one replaces none":        {[]Arrival{{Folder: "a", At: ago(40)}, {Folder: "b", At: ago(30), Damage: "x"}}, ""},
		"a damaged one is replaced":          {[]Arrival{{Folder: "a", At: ago(40), Damage: "x"}, {Folder: "b", At: ago(30)}}, "a"},
		"two hosts take turns":               {[]Arrival{{Folder: "a", At: ago(40)}, {Folder: "b", At: ago(30)}, {Folder: "a", At: ago(1)}}, ""},
	} {
		if got := strings.Join(Expired(c.all, DefaultKeep, now), " "); got != c.want {
			t.Errorf("%s: %q", name, got)
		}
	}
}

func TestStartOrder(t *testing.T) {
	got := StartOrder(map[string][]string{"app": {"db", "elsewhere"}, "db": {"dns"}, "dns": nil, "x": {"y"}, "y": {"x"}})
	if !slices.Equal(got, []string{"dns", "db", "app", "y", "x"}) {
		t.Error(got)
	}
}

func TestWhatIsSentAndByWhom(t *testing.T) {
	old, last := &backupplan.Backup{At: ago(1), Host: "b"}, &backupplan.Backup{At: now}
	for i, c := range []struct {
		r          Record
		last, want *backupplan.Backup
	}{{Record{}, nil, nil}, {Record{Done: old.At}, last, last}, {Record{Done: now}, last, nil}, {Record{Sending: old}, last, old}} {
		if got := c.r.Next(c.last); got != c.want {
			t.Errorf("%d: %+v", i, got)
		}
	}
	for alive, want := range map[string]string{"ab": "b", "a": "a", "c": ""} {
		if got := Sender(old, []string{"a", "b"}, func(h string) bool { return strings.Contains(alive, h) }); got != want {
			t.Errorf("with %s: %q", alive, got)
		}
	}
}

func TestWhenACopyIsTooOld(t *testing.T) {
	for i, c := range []struct {
		site    Site
		copy    time.Time
		overdue bool
	}{
		{Site{Secret: "x", Since: ago(9)}, ago(1), false}, {Site{Secret: "x", Since: now}, ago(2), true},
		{Site{Secret: "x", Since: ago(1)}, time.Time{}, false}, {Site{Secret: "x", Since: ago(2)}, time.Time{}, true},
		{Site{}, ago(2), false}, {Site{Secret: "x", TakenOver: now}, ago(2), false},
	} {
		c.site.MaxAgeSeconds = int64(DefaultMaxAge / time.Second)
		if got := c.site.Status(map[string]Guest{"g": {Record: Record{Time: c.copy}}}, Report{}, now); got.Copies[0].Overdue != c.overdue || got.Empty {
			t.Errorf("%d: %+v", i, got)
		}
		if got := c.site.Status(nil, Report{}, now); c.copy.IsZero() && got.Empty != c.overdue {
			t.Errorf("%d: %+v", i, got)
		}
	}
}

func TestSettings(t *testing.T) {
	for want, s := range map[string]Settings{
		"a site's name": {Name: "../x", From: &From{Directory: "/srv", QuotaBytes: 1}}, "either": {Name: "x"}, "quota": {Name: "x", From: &From{Directory: "/srv"}},
		"api_address": {Name: "x", To: &To{Address: "a@b:1/x"}}, "KiB": {Name: "x", To: &To{Address: "b:1", RateBytes: 1}},
		"3660 days": {Name: "x", MaxAgeSeconds: 1 << 62, To: &To{Address: "b:1"}},
	} {
		if err := s.Complete(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func TestDecideBoot(t *testing.T) {
	for name, c := range map[string]struct {
		record Record
		reply  Reply
		waited time.Duration
		want   Boot
	}{
		"the host has just started":                   {Record{}, NoReply, 0, BootDelayed},
		"the site stands by":                          {Record{}, StandingBy, 0, BootAllowed},
		"the site is unreachable":                     {Record{}, NoReply, BootWait, BootUnchecked},
		"a failover that is not recorded yet":         {Record{}, HasTakenOver, time.Hour, BootBlocked},
		"unreachable after a site failover":           {Record{TakenOver: true}, NoReply, time.Hour, BootBlocked},
		"another host has learned of a site failover": {Record{TakenOver: true}, StandingBy, time.Hour, BootBlocked},
	} {
		if got := DecideBoot(c.record, c.reply, c.waited); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestTheNewerCopyGetsAMACAddress(t *testing.T) {
	nic := func(mac, bridge string) []raftstate.NetSpec { return []raftstate.NetSpec{{MAC: mac, Bridge: bridge}} }
	got := Conflicts([]Candidate{{"ehr", ago(9), nic("0A", "lan"), false}, {"ehr2", ago(1), nic("0a", "alias"), false}, {"lab", ago(5), nic("0a", "dmz"), false},
		{"retired", ago(0), nic("0a", "lan"), true}},
		strings.NewReplacer("alias", "lan").Replace)
	if len(got) != 2 || got["retired"] == "" || !strings.HasPrefix(got["ehr"], "ehr2 has the same MAC") {
		t.Error(got)
	}
}

func TestFallback(t *testing.T) {
	for _, c := range []struct {
		recorded   string
		unreadable bool
		want       string
	}{
		{"", false, ""},
		{"bad", true, "b #1 of 2026-12-22 00:00:00 UTC: repeat the site failover to use it"},
		{"", true, "a #1 of 2026-12-21 00:00:00 UTC: repeat the site failover of this guest with --before 2026-12-22T00:00:00Z"},
	} {
		all := []Arrival{{"a", 1, ago(3), ago(3), "", false}, {"b", 1, ago(2), ago(2), "", false}, {"b", 2, ago(1), ago(1), c.recorded, false}}
		if got := Fallback(all, time.Time{}, all[2], c.unreadable); strings.TrimPrefix(got, "the newest good copy is ") != c.want {
			t.Errorf("%+v: %q", c, got)
		}
	}
}

func TestWhichGuestsAFailoverStarts(t *testing.T) {
	for _, c := range []struct {
		intent, other Intent
		starts        bool
	}{{Running, Stopped, true}, {"", Stopped, true}, {Stopped, Stopped, false}, {Returning, Stopped, true}, {Returning, Running, false}} {
		if got := Starts(map[string]Intent{"g": c.intent, "other": c.other})["g"]; got != c.starts {
			t.Errorf("%+v", c)
		}
	}
	var r Record
	now := time.Now()
	if r.SetIntent(Stopped, now); r.IntentAt(now.Add(-time.Hour)) != "" || r.IntentAt(time.Time{}) != Stopped {
		t.Error("a stop counts before it happened, or not afterwards")
	}
}
