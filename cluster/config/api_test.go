package config

import (
	"strings"
	"testing"
)

func TestWhereBrowsersFindTheAPI(t *testing.T) {
	const address = "api_address = \"10.77.1.1:7702\"\n"
	const files = "api_certificate_file = \"/etc/pollux/chain.pem\"\napi_key_file = \"/etc/pollux/key.pem\"\n"
	for text, want := range map[string]string{ // an error begins with !
		"":      "",
		address: "10.77.1.1:7702",
		address + "api_name = \"pollux-a.example.org\"\n" + files: "pollux-a.example.org:7702",
		address + "api_name = \"a\"\n":                            "a:7702", // clients that trust the cluster's CA find the member by this name
		address + files:                                           "10.77.1.1:7702",
		files:                                                     "!require api_address",
		address + "api_name = \"a\"\n" + files:                    "!is the member name",
		address + "api_name = \"https://a.example.org\"\n":        "!only the DNS name",
		address + "api_name = \"a.example.org:7702\"\n":           "!only the DNS name",
		address + "api_name = \"10.77.1.1\"\n":                    "!only the DNS name",
		address + "api_key_file = \"/etc/pollux/key.pem\"\n":      "!must be set together",
		address + strings.ReplaceAll(files, "/etc/pollux/", ""):   "!api_key_file = \"key.pem\": specify an absolute path",
	} {
		c, err := Parse([]byte(text + good))
		if wrong, is := strings.CutPrefix(want, "!"); is {
			if err == nil || !strings.Contains(err.Error(), wrong) {
				t.Errorf("%s: %v, want %q", text, err, wrong)
			}
		} else if err != nil || c.PageAddress() != want {
			t.Errorf("%s: %v %v, want %q", text, c, err, want)
		}
	}
}
