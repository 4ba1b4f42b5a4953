package alarms

import (
	"fmt"
	"slices"
	"testing"
)

// The loss of a host with many guests is one alarm, and one more for those that get another replica meanwhile.
func TestByCause(t *testing.T) {
	silent := New(Alarm{Code: VoterSilent, Host: "b", Severity: Warning, Text: "b is silent"})
	spare := New(Alarm{Code: NoSpareVoter, Because: silent.ID, Severity: Warning, Text: "no spare"})
	all := []Alarm{silent, spare}
	add := func(code, because string, severity Severity, guests ...string) {
		for _, g := range guests {
			all = append(all, New(Alarm{Code: code, Guest: g, Because: because, Severity: severity, Text: g}))
		}
	}
	add(GuestNotProtected, silent.ID, Critical, "g2", "g1")
	add(GuestNotProtected, spare.ID, Critical, "g3")
	add(GuestDown, silent.ID, Critical, "g4")
	add(GuestNotProtected, "", Critical, "own")
	add(GuestNotProtected, "", Warning, "s1", "s2", "s3", "s4")
	add(GuestDown, "hidden", Critical, "orphan")
	var got []string
	for _, g := range ByCause(all) {
		got = append(got, fmt.Sprint(g.Severity, " ", g.Text, " ", g.Guests, g.Effects))
	}
	want := []string{
		fmt.Sprintf("act b is silent [g1 g2 g3 g4] [{%s no spare []} {%s 3 guests are not protected as a result [g1 g2 g3]} {%s g4 [g4]}]", NoSpareVoter, GuestNotProtected, GuestDown),
		"act own [own] []",
		"careful 4 guests are temporarily not protected: s1, s2, s3, s4 [s1 s2 s3 s4] []",
		"act orphan [orphan] []",
	}
	if !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
	silent.Because = spare.ID // never reported in practice, and no alarm is lost by it
	if got := ByCause([]Alarm{silent, spare}); len(got) != 2 {
		t.Errorf("in a circle: %+v", got)
	}
}
