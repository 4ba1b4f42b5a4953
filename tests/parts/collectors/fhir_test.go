package collectors

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/server/notify/eventformat"
	"github.com/pollux-ha/pollux/tests/parts"
)

type object = map[string]any

// element is one of a StructureDefinition.
type element struct {
	Path, Max string
	Min       int
	Type      []struct {
		Code      string
		Extension []struct{ URL, ValueString string }
	}
	Binding struct{ Strength, ValueSet string }
}

type concept struct {
	Code, Display string
	Concept       []concept
}

// definitions are HL7's, of FHIR 4.0.1: what an AuditEvent and its types have, and which codes there are.
type definitions struct {
	children map[string][]element         // by the path of their parent
	patterns map[string]*regexp.Regexp    // of primitive types
	systems  map[string]map[string]string // displays, by system and code
	sets     map[string]string            // the system of a value set that is all of one
	// strict also checks codes whose binding is not required, which some of HL7's examples get wrong.
	strict bool
}

func define(t *testing.T, files map[string][]byte) *definitions {
	d := &definitions{children: map[string][]element{}, patterns: map[string]*regexp.Regexp{}, systems: map[string]map[string]string{}, sets: map[string]string{}}
	for name, b := range files {
		if strings.HasPrefix(name, "AuditEvent-") {
			continue
		}
		var r struct {
			ResourceType, URL, ValueSet, Kind string
			Snapshot                          struct{ Element []element }
			Concept                           []concept
		}
		if err := json.Unmarshal(b, &r); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if r.ResourceType == "CodeSystem" {
			d.systems[r.URL], d.sets[r.ValueSet] = map[string]string{}, r.URL
			for all := r.Concept; len(all) > 0; all = slices.Concat(all[0].Concept, all[1:]) {
				d.systems[r.URL][all[0].Code] = all[0].Display
			}
		}
		for _, e := range r.Snapshot.Element {
			i := strings.LastIndexByte(e.Path, '.')
			switch {
			case i < 0:
			case r.Kind != "primitive-type":
				d.children[e.Path[:i]] = append(d.children[e.Path[:i]], e)
			case e.Path[i:] == ".value":
				for _, x := range e.Type[0].Extension {
					if strings.HasSuffix(x.URL, "/regex") {
						d.patterns[e.Path[:i]] = regexp.MustCompile("^(" + x.ValueString + ")$")
					}
				}
			}
		}
	}
	return d
}

// faults are those of an object whose elements are defined under a path.
func (d *definitions) faults(path string, o object) (all []string) {
	left := maps.Clone(o)
	delete(left, "resourceType")
	for _, e := range d.children[path] {
		found := 0
		for _, typ := range e.Type {
			name := strings.Replace(e.Path[len(path)+1:], "[x]", strings.ToUpper(typ.Code[:1])+typ.Code[1:], 1)
			v, has := left[name]
			if !has {
				continue
			}
			delete(left, name)
			values, isList := v.([]any)
			if !isList {
				values = []any{v}
			}
			if isList != (e.Max == "*") || len(values) == 0 {
				all = append(all, e.Path+" is a list where it must not be, no list where it must, or an empty one")
			}
			for _, v := range values {
				all = append(all, d.valueFaults(e, typ.Code, v)...)
			}
			found += len(values)
		}
		if found < e.Min || e.Max == "1" && found > 1 {
			all = append(all, fmt.Sprintf("%s is there %d times", e.Path, found))
		}
	}
	for name := range left {
		all = append(all, path+" has no "+name)
	}
	if path == "AuditEvent.entity" && o["name"] != nil && o["query"] != nil {
		all = append(all, "an entity has a name and a query (sev-1)")
	}
	if codes := d.systems[fmt.Sprint(o["system"])]; path == "Coding" && d.strict && !regexp.MustCompile(`^(urn:pollux:|https://profiles.ihe.net/)`).MatchString(fmt.Sprint(o["system"])) {
		if display, known := codes[fmt.Sprint(o["code"])]; !known || o["display"] != nil && o["display"] != display {
			all = append(all, fmt.Sprintf("%v is no code, or is called %q", o, display))
		}
	}
	return all
}

func (d *definitions) valueFaults(e element, typ string, v any) []string {
	o, isObject := v.(object)
	_, isTruth := v.(bool)
	set, _, _ := strings.Cut(e.Binding.ValueSet, "|")
	switch {
	case typ == "Narrative", typ == "Resource", typ == "Extension", strings.HasPrefix(typ, "http:"): // only examples have these
	case typ == "BackboneElement" && len(o) > 0:
		return d.faults(e.Path, o)
	case d.children[typ] != nil && len(o) > 0:
		return d.faults(typ, o)
	case d.patterns[typ] == nil, isObject, v == nil, v == "", isTruth != (typ == "boolean"), !d.patterns[typ].MatchString(fmt.Sprint(v)):
		return []string{fmt.Sprintf("%s is no %s: %v", e.Path, typ, v)}
	case e.Binding.Strength == "required":
		if _, known := d.systems[d.sets[set]][fmt.Sprint(v)]; !known {
			return []string{fmt.Sprintf("%s is not of %s: %v", e.Path, set, v)}
		}
	}
	return nil
}

// patterns are what the profiles of IHE BALP 1.1 demand: the action, the interaction, and the types of client, server and user.
var patterns = map[string][5]string{
	"Create": {"C", "create", "110153", "110152", "AUT"},
	"Read":   {"R", "read", "110152", "110153", "IRCP"},
	"Update": {"U", "update", "110153", "110152", "AUT"},
	"Delete": {"D", "delete", "110150", "custodian", "AUT"},
}

// balp returns the profile that a resource claims, and whether it meets it.
func balp(b []byte) (profile string, meets bool) {
	type coding struct{ Code string }
	var r struct {
		Meta            struct{ Profile []string }
		Type            coding
		Subtype         []coding
		Action, Outcome string
		Agent           []struct {
			Type         struct{ Coding []coding }
			Who, Network object
			Requestor    bool
		}
		Entity []struct {
			Type, Role coding
			What       object
		}
	}
	if json.Unmarshal(b, &r) != nil || len(r.Meta.Profile) == 0 {
		return "", true
	}
	profile = strings.TrimPrefix(r.Meta.Profile[0], "https://profiles.ihe.net/ITI/BALP/StructureDefinition/IHE.BasicAudit.")
	want := patterns[profile]
	meets = r.Type.Code == "rest" && r.Outcome == "0" && r.Action == want[0] && slices.Contains(r.Subtype, coding{want[1]}) && len(r.Agent) == 3
	for i, a := range r.Agent {
		isUser := i == 2
		meets = meets && slices.Equal(a.Type.Coding, []coding{{want[2+i]}}) && a.Who != nil && (a.Network == nil) == isUser && a.Requestor == isUser
	}
	data := 0
	for _, e := range r.Entity {
		if e.Type.Code == "2" {
			data++
			meets = meets && e.Role.Code == "4" && e.What != nil
		}
	}
	return profile, meets && data == 1
}

// Every kind of event is valid by HL7's definitions. So are HL7's own examples, and none of them is once it is spoilt: the check is neither too strict
// nor too lax.
func TestFHIR(t *testing.T) {
	parts.Need(t, "npm")
	t.Parallel()
	files := published(t, "hl7.fhir.r4.examples", "4.0.1", "dce87f1b5b9341867033f7d1f544fa1b5232503f6d62813887ac6b8a8b6cb682", regexp.MustCompile(`^(AuditEvent-.*|`+
		`StructureDefinition-(AuditEvent|Meta|Coding|CodeableConcept|Reference|Identifier|Period|string|code|uri|canonical|boolean|instant|dateTime|base64Binary)|`+
		`CodeSystem-(audit-.*|dicom-dcim|network-type|object-role|restful-interaction|provenance-agent-.*|v3-ParticipationType|identifier-use))\.json$`))
	d := define(t, files)
	parse := func(b []byte) (o object) {
		if err := json.Unmarshal(b, &o); err != nil {
			t.Fatal(err)
		}
		return o
	}
	examples := 0
	for name, b := range files {
		if !strings.HasPrefix(name, "AuditEvent-") {
			continue
		}
		examples++
		if faults := d.faults("AuditEvent", parse(b)); len(faults) > 0 {
			t.Errorf("%s: %q", name, faults)
		}
		for key, wrong := range (object{"recorded": "2026-03-01", "action": "X", "agent": []any{object{"name": "x"}}, "category": "x", "outcomeDesc": "", "source": nil}) {
			o := parse(b)
			if o[key] = wrong; len(d.faults("AuditEvent", o)) == 0 {
				t.Errorf("%s is valid with %s %v", name, key, wrong)
			}
		}
	}
	d.strict = true
	claimed := map[string]bool{}
	for _, e := range events() {
		b := eventformat.FHIR(e)
		profile, meets := balp(b)
		if faults := d.faults("AuditEvent", parse(b)); len(faults) > 0 || !meets {
			t.Errorf("%q, meets its profile: %t: %.2000s", faults, meets, b)
		}
		claimed[profile] = true
	}
	if examples != 9 || len(claimed) != len(patterns)+1 {
		t.Errorf("%d examples were checked, and these profiles: %v", examples, claimed)
	}
}
