package web

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

func TestAGuestIsCreatedOnAVLAN(t *testing.T) {
	site := invented.Calm()
	typed := url.Values{"name": {"ehr"}, "memory": {"1"}, "cpus": {"1"}, "disk": {"40"}, "net": {"lan"}, "vlan": {"4095"}, "host": {"a"}, "copy": {"b"}, "boot": {"disk"}}
	if a := post(New(site, nil), "/create", typed); a.Code != http.StatusBadRequest || !strings.Contains(a.Body.String(), "VLAN ID from 1 to 4094") || len(site.Operations()) != 0 {
		t.Fatal(a.Code, a.Body)
	}
	typed["vlan"][0] = " 20 "
	post(New(site, nil), "/create", typed)
	if all := site.Operations(); len(all) != 1 || all[0].Body["spec"].(invented.M)["nets"].([]any)[0].(invented.M)["vlan"] != 20.0 {
		t.Fatal(all)
	}
}
