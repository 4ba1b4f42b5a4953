package api

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/pollux-ha/pollux/server/api/openapi"
)

func TestDescriptionsMatchKeys(t *testing.T) {
	unused, missing := openapi.CheckDescriptions(Routes())
	for _, name := range unused {
		t.Errorf("openapi/*.toml describes %s, which does not exist", name)
	}
	for _, name := range missing {
		t.Errorf("describe %s in openapi/keys.toml", name)
	}
	type novel struct {
		Key int `json:"novelty"`
	}
	unused, missing = openapi.CheckDescriptions([]openapi.Operation{{Pattern: "GET /x", Response: openapi.JSON[novel]()}})
	if !slices.Contains(unused, "console.Guest.state") || !slices.Contains(unused, "GET /livez") || !slices.Equal(missing, []string{"api.novel.novelty"}) {
		t.Errorf("for another API, %d descriptions are unused and %v are missing", len(unused), missing)
	}
}

func TestGeneratedAPIReference(t *testing.T) {
	text, err := json.Marshal(Description("test"))
	if err != nil {
		t.Fatal(err)
	}
	var d openapi3.T
	var named struct { // openapi3 does not expose a description beside a $ref
		Components struct {
			Schemas map[string]struct {
				Properties map[string]struct{ Description string }
			}
		}
	}
	for _, into := range []any{&d, &named} {
		if err := json.Unmarshal(text, into); err != nil {
			t.Fatal(err)
		}
	}
	var p referencePage
	p.line("# API reference\n\n<!-- generated: go test ./server/api -run Generated -update -->\n\n%s", d.Info.Description)
	p.line("This page is generated from the OpenAPI document; see [Automation](automation.md). It lists [errors](#errors), [routes](#routes) and [types](#types).")
	p.line("\n## Errors\n\nThe response body is an [Error](#error).\n\n| Status | Meaning |\n|---|---|")
	for status := 400; status < 600; status++ {
		if r := d.Components.Responses[strings.ReplaceAll(http.StatusText(status), " ", "")]; r != nil {
			p.line("| %d | %s |", status, *r.Value.Description)
		}
	}
	p.line("\n## Routes")
	for _, route := range slices.Sorted(maps.Keys(d.Paths.Map())) {
		operations := d.Paths.Value(route).Operations()
		for _, method := range slices.Sorted(maps.Keys(operations)) {
			p.route(method+" "+route, operations[method])
		}
	}
	p.line("\n## Types")
	for _, name := range slices.Sorted(maps.Keys(d.Components.Schemas)) {
		p.line("\n### %s\n\n| Key | Type | Meaning |\n|---|---|---|", name)
		keys := d.Components.Schemas[name].Value.Properties
		for _, key := range slices.Sorted(maps.Keys(keys)) {
			meaning := named.Components.Schemas[name].Properties[key].Description
			p.line("| `%s` | %s | %s |", key, schemaName(keys[key]), manualPageName.ReplaceAllString(meaning, "[$1]($0)"))
		}
	}
	generated(t, "docs/api.md", p.Bytes())
}

var manualPageName = regexp.MustCompile(`([a-z-]+)\.md`)

type referencePage struct{ bytes.Buffer }

func (p *referencePage) line(format string, args ...any) { fmt.Fprintf(p, format+"\n", args...) }

func (p *referencePage) route(pattern string, o *openapi3.Operation) {
	p.line("\n### `%s`\n\n%s. %s\n", pattern, strings.TrimSuffix(o.Summary, "."), o.Description)
	if o.RequestBody != nil {
		p.body("Request", o.RequestBody.Value.Content)
	}
	if ok := o.Responses.Status(http.StatusOK); ok != nil {
		p.body("Response", ok.Value.Content)
	} else {
		p.line("- Response: 101 Switching Protocols")
	}
	for _, parameter := range o.Parameters {
		v := parameter.Value
		p.line("- `%s` (%s, %s): %s", v.Name, v.In, schemaName(v.Schema), v.Description)
	}
}

func (p *referencePage) body(label string, content openapi3.Content) {
	for media, c := range content { // there is one
		if c.Schema == nil {
			p.line("- %s: `%s`", label, media)
		} else {
			p.line("- %s: %s", label, schemaName(c.Schema))
		}
	}
}

func schemaName(ref *openapi3.SchemaRef) string {
	if ref.Ref != "" {
		return fmt.Sprintf("[%s](#%s)", path.Base(ref.Ref), strings.ToLower(path.Base(ref.Ref)))
	}
	switch s := ref.Value; {
	case len(s.AnyOf) > 0:
		return schemaName(s.AnyOf[0]) + " or null"
	case len(s.Enum) > 0:
		return "`" + strings.ReplaceAll(strings.Trim(fmt.Sprint(s.Enum), "[]"), " ", "`, `") + "`"
	case s.Items != nil:
		return "list of " + schemaName(s.Items)
	case s.AdditionalProperties.Schema != nil:
		return "map of " + schemaName(s.AdditionalProperties.Schema)
	case s.Format == "date-time":
		return "time"
	case s.ContentEncoding != "":
		return s.ContentEncoding
	case s.Type == nil:
		return "any"
	default:
		return strings.Join(s.Type.Slice(), " or ")
	}
}
