package web

import (
	"net/url"
	"testing"

	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

func TestABIOSGuestIsCreated(t *testing.T) {
	site := invented.Calm()
	form := url.Values{"name": {"lis"}, "memory": {"4"}, "cpus": {"2"}, "disk": {"40"}, "host": {"a"}, "copy": {"b"}, "boot": {"bios"}, "medium": {"/srv/centos.iso"}, "tpm": {"yes"}}
	if post(New(site, nil), "/create", form); len(site.Operations()) != 0 {
		t.Fatalf("with a TPM: %v", site.Operations())
	}
	form.Del("tpm")
	if post(New(site, nil), "/create", form); len(site.Operations()) != 1 {
		t.Fatal(site.Operations())
	}
	if spec := site.Operations()[0].Body["spec"].(invented.M); spec["firmware"] != "bios" || spec["screen"] != true || spec["cdrom"].(invented.M)["bus"] != "sata" {
		t.Error(spec)
	}
}
