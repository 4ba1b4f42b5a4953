package web

import (
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

func TestTheCDROMFormOffersTheLibrary(t *testing.T) {
	const path, image = "/srv/old.iso", "library:debian-12.iso"
	for _, c := range []struct {
		selected, typed string
		want            any // nil: it is refused
	}{{image, "", image}, {path, "", path}, {"", "", ""}, {path, "/srv/new.iso", "/srv/new.iso"}, {image, "/srv/new.iso", nil}} {
		site := invented.Night().WithPast(time.Now()).Set("/guests/g", invented.M{"name": "g", "state": "stopped", "spec": invented.M{"cdrom": invented.M{"drive": true, "medium": path}}})
		page := post(New(site, nil), "/guests/g/do/cdrom", url.Values{"image": {c.selected}, "medium": {c.typed}}).Body.String()
		switch operations := site.Operations(); {
		case c.want != nil:
			if len(operations) != 1 || operations[0].Body["medium"] != c.want {
				t.Errorf("%+v: %v", c, operations)
			}
		case len(operations) > 0, !strings.Contains(page, "not both"), !strings.Contains(page, `value="`+image+`" selected`), !strings.Contains(page, path), strings.Contains(page, "pacs.ova"):
			t.Errorf("%+v: %v\n%s", c, operations, page)
		}
	}
}
