package web

import (
	"net/url"
	"testing"

	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

func TestABIOSGuestIsCreated(t *testing.T) {
	site := invented.Calm()
	form := url.Values{"name": {"lis"}, "memory": {"4"}, "cpus": {"2"}, "disk": {"40"}, "host": {"a"}, "copy": {"b"}, "boot": {"bios"}, "medium": {"/srv/centos.iso"}, "tpm": {"yes"}}
	if post(New(site, nil), "/create", form); len(site.Orders()) != 0 {
		t.Fatalf("with a TPM: %v", site.Orders())
	}
	form.Del("tpm")
	if post(New(site, nil), "/create", form); len(site.Orders()) != 1 {
		t.Fatal(site.Orders())
	}
	if spec := site.Orders()[0].Body["spec"].(invented.M); spec["firmware"] != "bios" || spec["screen"] != true || spec["cdrom"].(invented.M)["bus"] != "sata" {
		t.Error(spec)
	}
}
