package eventformat

import (
	"cmp"
	"encoding/json"
	"strings"

	"github.com/pollux-ha/pollux/audit"
)

// Code systems.
const (
	terminology  = "http://terminology.hl7.org/CodeSystem/"
	dicomCodes   = "http://dicom.nema.org/resources/ontology/DCM"
	interactions = "http://hl7.org/fhir/restful-interaction"
	ownCodes     = "urn:pollux:event-kind"
	balp         = "https://profiles.ihe.net/ITI/BALP/"
)

// The parts of an AuditEvent.
type (
	auditEvent struct {
		ResourceType string     `json:"resourceType"`
		Meta         meta       `json:"meta,omitzero"`
		Type         coding     `json:"type"`
		Subtype      []coding   `json:"subtype"`
		Action       string     `json:"action"`
		Recorded     string     `json:"recorded"`
		Outcome      string     `json:"outcome"`
		OutcomeDesc  string     `json:"outcomeDesc"`
		Agent        []agent    `json:"agent"`
		Source       fhirSource `json:"source"`
		Entity       []entity   `json:"entity"`
	}
	meta struct {
		Profile []string `json:"profile"`
	}
	coding struct {
		System  string `json:"system"`
		Code    string `json:"code"`
		Display string `json:"display,omitempty"`
	}
	concept struct {
		Coding []coding `json:"coding"`
	}
	// reference has no URL: nothing here is a resource of the collector, which would refuse a reference that it can't
	// resolve.
	reference struct {
		Identifier identifier `json:"identifier"`
		Display    string     `json:"display,omitempty"`
	}
	identifier struct {
		System string `json:"system,omitempty"`
		Value  string `json:"value"`
	}
	agent struct {
		Type      concept   `json:"type,omitzero"`
		Who       reference `json:"who"`
		Requestor bool      `json:"requestor"`
		Network   network   `json:"network,omitzero"`
	}
	network struct {
		Address string `json:"address"`
		Type    string `json:"type"`
	}
	fhirSource struct {
		Site     string    `json:"site,omitempty"`
		Observer reference `json:"observer"`
	}
	entity struct {
		What   reference    `json:"what"`
		Type   coding       `json:"type"`
		Role   coding       `json:"role,omitzero"`
		Detail []fhirDetail `json:"detail,omitempty"`
	}
	fhirDetail struct {
		Type  string `json:"type"`
		Text  string `json:"valueString,omitempty"`
		Bytes []byte `json:"valueBase64Binary,omitempty"`
	}
)

func (c code) fhir() coding {
	if c.own {
		return coding{System: ownCodes, Code: c.value}
	}
	return coding{dicomCodes, c.value, c.meaning}
}

func one(c coding) concept { return concept{[]coding{c}} }

func named(kind, value string) reference {
	return reference{identifier{"urn:pollux:" + kind, value}, value}
}

// pattern is a BALP pattern for a successful request: its action, and the types of its three agents.
type pattern struct {
	profile, action      string
	client, server, user coding
}

var (
	author    = coding{System: terminology + "v3-ParticipationType", Code: "AUT"}
	recipient = coding{System: terminology + "v3-ParticipationType", Code: "IRCP"}
	custodian = coding{System: terminology + "provenance-participant-type", Code: "custodian"}

	creates = pattern{"Create", "C", source.fhir(), destination.fhir(), author}
	reads   = pattern{"Read", "R", destination.fhir(), source.fhir(), recipient}
	updates = pattern{"Update", "U", source.fhir(), destination.fhir(), author}
	deletes = pattern{"Delete", "D", application.fhir(), custodian, author}
)

// pattern returns the matching BALP pattern. There is none for failures, for events without a requestor, and for
// clients without an address.
func (e *Event) pattern() (pattern, bool) {
	is, _ := e.classify()
	verb, _, _ := strings.Cut(strings.ReplaceAll(e.text("what"), "-", " "), " ")
	switch address, _ := e.from(); {
	case address == "" || e.person() == "" || e.outcome() != success || is == userAuthentication:
	case e.Kind == audit.LogUsed, e.Kind == audit.GuestViewed:
		return reads, true
	case e.Kind != audit.OrderOutcome || e.text("outcome") != "done" || e.Detail["dry_run"] == true:
	case verb == "create", verb == "add", verb == "clone", verb == "snapshot":
		return creates, true
	case verb == "delete", verb == "remove":
		return deletes, true
	default:
		return updates, true
	}
	return pattern{}, false
}

// FHIR formats the event as a FHIR R4 AuditEvent in JSON.
func FHIR(e Event) []byte {
	is, subtypes := e.classify()
	member := named("member", e.member())
	r := auditEvent{
		ResourceType: "AuditEvent", Type: is.fhir(), Action: "E", Recorded: e.Time.UTC().Format(timeLayout), Outcome: e.outcome(), OutcomeDesc: e.sentence(),
		Source: fhirSource{name(e.Cluster), member},
	}
	if is == auditLogUsed {
		r.Action = "R"
	}
	server := agent{Type: one(application.fhir()), Who: member, Requestor: e.person() == "", Network: network{e.member(), machineName}}
	user := agent{Who: named("user", e.person()), Requestor: true}
	user.Network.Address, user.Network.Type = e.from()
	p, fits := e.pattern()
	switch {
	case fits:
		r.Meta.Profile = []string{balp + "StructureDefinition/IHE.BasicAudit." + p.profile}
		r.Type, r.Action = coding{terminology + "audit-event-type", "rest", "RESTful Operation"}, p.action
		r.Subtype = []coding{{System: interactions, Code: strings.ToLower(p.profile)}, is.fhir()}
		client := agent{Type: one(p.client), Who: named("address", user.Network.Address), Network: user.Network}
		server.Type, user.Type, user.Network = one(p.server), one(p.user), network{}
		r.Agent = []agent{client, server, user}
	case e.person() != "":
		r.Agent = []agent{user, server}
	default:
		r.Agent = []agent{server}
	}
	for _, c := range subtypes {
		if !fits || c != is {
			r.Subtype = append(r.Subtype, c.fhir())
		}
	}
	r.Entity = e.entities(fits)
	b, _ := json.Marshal(r) // can't fail: only plain values
	return b
}

// entities returns the event's subject, its operation, and its log line. A BALP pattern requires exactly one system
// object.
func (e *Event) entities(inPattern bool) (all []entity) {
	about := entity{Type: coding{terminology + "audit-entity-type", systemObject, "System Object"}, Role: coding{terminology + "object-role", domainResource, "Domain Resource"}}
	switch {
	case e.Kind == audit.LogUsed:
		about.What = reference{identifier{"urn:ietf:rfc:3986", e.log()}, "Security Audit Log"}
	case name(e.Guest) != "":
		about.What = named("guest", name(e.Guest))
	case inPattern:
		about.What = named("object", cmp.Or(e.text("name"), "cluster"))
	}
	if about.What != (reference{}) {
		all = append(all, about)
	}
	if id := e.text("order_id"); id != "" {
		all = append(all, entity{What: reference{Identifier: identifier{Value: id}}, Type: coding{System: balp + "CodeSystem/BasicAuditEntityType", Code: "XrequestId"}})
	}
	record := entity{What: reference{Identifier: identifier{"urn:ietf:rfc:3986", e.id()}}, Type: coding{terminology + "audit-entity-type", "4", "Other"}}
	if len(e.Line) > 0 && e.Hash != "" {
		record.Detail = []fhirDetail{{Type: "hash", Text: e.Hash}, {Type: "line", Bytes: e.Line}}
	}
	return append(all, record)
}
