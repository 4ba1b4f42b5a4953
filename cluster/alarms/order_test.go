package alarms

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

func codes(all []Alarm) string {
	var order []string
	for _, a := range all {
		order = append(order, a.Code+a.Guest)
	}
	return strings.Join(order, " ")
}

func TestWhatIsUrgentComesFirst(t *testing.T) {
	at := func(hour int) time.Time { return time.Date(2026, 12, 22, hour, 0, 0, 0, time.UTC) }
	all := []Alarm{
		New(Alarm{Code: TokenExpiring, Subject: "ada", Since: at(1)}), New(Alarm{Code: GuestDown, Guest: "pacs", Since: at(3)}),
		New(Alarm{Code: GuestDown, Guest: "ehr", Since: at(2)}), New(Alarm{Code: NoWitness, Since: at(0)}),
	}
	if Sort(all); codes(all) != "guest-downehr guest-downpacs no-witness token-ends" {
		t.Error(codes(all))
	}
}

// A dead host stands before the guests that it leaves unprotected, however urgent they are, and with them before what can wait.
func TestCausesComeFirst(t *testing.T) {
	silent := New(Alarm{Code: VoterSilent, Host: "b", Since: begin.Add(time.Minute)})
	spare := New(Alarm{Code: NoSpareVoter, Because: silent.ID, Since: begin.Add(2 * time.Minute)})
	all := []Alarm{
		New(Alarm{Code: NoWitness, Since: begin}), New(Alarm{Code: GuestNotProtected, Guest: "pacs", Because: spare.ID, Since: begin}),
		New(Alarm{Code: GuestNotProtected, Guest: "ehr", Because: silent.ID, Since: begin}), spare, silent,
		New(Alarm{Code: GuestDown, Guest: "lab", Because: "nothing that is there", Since: begin.Add(time.Hour)}),
	}
	const want = "guest-downlab voter-silent guest-not-protectedehr no-spare-voter guest-not-protectedpacs no-witness"
	for range all {
		if Sort(all); codes(all) != want {
			t.Errorf("%s, want %s", codes(all), want)
		}
		all = append(all[1:], all[0])
	}
	for _, c := range []struct{ alarm, cause Alarm }{{silent, silent}, {spare, silent}, {New(Alarm{Code: GuestNotProtected, Guest: "x", Because: spare.ID}), silent}} {
		if got := Cause(all, c.alarm); got.ID != c.cause.ID {
			t.Errorf("%s follows from %s", c.alarm.Code, got.Code)
		}
	}
	a, b := New(Alarm{Code: NoWitness}), New(Alarm{Code: NoQuorum})
	a.Because, b.Because = b.ID, a.ID // never reported in practice, and must not loop forever
	Sort([]Alarm{a, b})
}

// One cause with thirty consequences is not thirty-one lines.
func TestFold(t *testing.T) {
	silent := New(Alarm{Code: VoterSilent, Host: "b", Text: "the voter b is not responding"})
	make := func(n int, code string, acknowledged *Acknowledgement) []Alarm {
		all := []Alarm{silent}
		for i := range n {
			name := fmt.Sprintf("g%02d", i)
			a := Alarm{Code: code, Guest: name, Text: name, Because: silent.ID, Acknowledged: acknowledged}
			if code == GuestWaitsForSpace {
				a.Guest, a.Subject = "", "room of "+name
			}
			all = append(all, New(a))
		}
		return all
	}
	for _, c := range []struct {
		name string
		all  []Alarm
		want []string // after the cause
	}{
		{"a few", make(3, GuestNotProtected, nil), []string{"g00", "g01", "g02"}},
		{"thirty", make(30, GuestNotProtected, nil), []string{"30 guests are not protected as a result: g00, g01, g02, g03, g04, g05, g06, g07, g08, g09 and 20 more: `pollux alarm list` lists them"}},
		{"hosts report them", make(5, GuestWaitsForSpace, nil), []string{"5 guests are waiting for disk space as a result: `pollux alarm list` lists them"}},
		{"of two kinds", append(make(4, GuestDown, nil), make(5, GuestNotProtected, nil)[4:]...), []string{"4 guests are down as a result: g00, g01, g02, g03: `pollux alarm list` lists them", "g03", "g04"}},
		{"each is acknowledged", make(4, GuestNotProtected, &Acknowledgement{By: "ada"}), []string{"g00", "g01", "g02", "g03"}},
		{"each has its own cause", []Alarm{silent, {ID: "1", Code: GuestDown, Text: "1"}, {ID: "2", Code: GuestDown, Text: "2"}, {ID: "3", Code: GuestDown, Text: "3"}, {ID: "4", Code: GuestDown, Text: "4"}}, []string{"1", "2", "3", "4"}},
	} {
		var got []string
		for _, a := range Fold(c.all) {
			got = append(got, a.Line())
		}
		if want := append([]string{silent.Text}, c.want...); !slices.Equal(got, want) {
			t.Errorf("%s: %q, want %q", c.name, got, want)
		}
	}
	all := make(4, GuestNotProtected, nil)
	for i := range all[:4] {
		all[i].Severity = Warning
	}
	if got := Fold(all); len(got) != 2 || got[1].Severity != Critical {
		t.Errorf("one of them is urgent: %+v", got)
	}
}
