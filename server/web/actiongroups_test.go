package web

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

func TestOperationsAreGrouped(t *testing.T) {
	for _, o := range guestActions.actions {
		if o.Group != nil && !slices.Contains(actionGroups, o.Group) {
			t.Errorf("the group of %s is not in actionGroups", o.ID)
		}
	}
	got := groupOffers([]offer{{ID: "drill", Group: testsGroup}, {ID: "stop"}, {ID: "reset", Group: powerGroup}, {ID: "kill", Group: powerGroup}})
	if len(got) != 2 || len(got[0].Offers) != 2 || got[0].Offers[0].ID != "reset" || got[1].Offers[0].ID != "drill" {
		t.Errorf("%+v", got)
	}
}

// What users need in an emergency is visible without a click, and labelled with what it does.
func TestButtonsDescribeWhatTheyDo(t *testing.T) {
	_, page := get(t, New(invented.Calm().WithPast(time.Now()), nil), "/guests/ris")
	_, page, _ = strings.Cut(page, `<h2 id="do">`)
	open, rare, _ := strings.Cut(page, "<details")
	var buttons []string
	for _, b := range regexp.MustCompile(`class="button[^>]*>([^<]*)<`).FindAllStringSubmatch(open, -1) {
		buttons = append(buttons, b[1])
	}
	if !slices.Contains(buttons, "Switch over…") || !slices.Contains(buttons, "Stop…") || len(buttons) > 4 || !strings.Contains(rare, ">Reset…<") {
		t.Errorf("%q, and then\n%s", buttons, rare)
	}
}

// For a guest that prints nothing on its serial console, the page first of all links to its screen.
func TestASilentGuestLeadsToItsScreen(t *testing.T) {
	site := invented.Calm().WithPast(time.Now()).Set("/guests/pacs", invented.WithScreen("pacs"))
	for guest, want := range map[string]string{"pacs": `/guests/pacs/console">Open screen`, "ris": `/guests/ris/console">Open serial console`} {
		for text, silent := range map[string]bool{"": true, "login:": false} {
			_, page := get(t, New(site.Set("/guests/"+guest+"/console", invented.M{"text": text}), nil), "/guests/"+guest)
			if top, _, _ := strings.Cut(page, "<section"); !strings.Contains(top, want) || strings.Contains(top, "No serial console output") != silent {
				t.Errorf("%s has written %q:\n%s", guest, text, top)
			}
		}
	}
}
