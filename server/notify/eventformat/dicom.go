package eventformat

import (
	"encoding/base64"
	"encoding/xml"
)

// maxDICOMBytes is the size above which a message omits the event's log line. Common collectors accept 8 KiB.
const maxDICOMBytes = 7500

// The parts of an audit message, in the order of its schema.
type (
	auditMessage struct {
		XMLName      xml.Name            `xml:"AuditMessage"`
		Event        eventIdentification `xml:"EventIdentification"`
		Participants []participant       `xml:"ActiveParticipant"`
		Source       auditSource         `xml:"AuditSourceIdentification"`
		Objects      []object            `xml:"ParticipantObjectIdentification"`
	}
	eventIdentification struct {
		Action      string       `xml:"EventActionCode,attr"`
		Time        string       `xml:"EventDateTime,attr"`
		Outcome     string       `xml:"EventOutcomeIndicator,attr"`
		ID          codedValue   `xml:"EventID"`
		Types       []codedValue `xml:"EventTypeCode"`
		Description string       `xml:"EventOutcomeDescription"`
	}
	codedValue struct {
		Code   string `xml:"csd-code,attr"`
		System string `xml:"codeSystemName,attr"`
		Text   string `xml:"originalText,attr"`
	}
	participant struct {
		ID          string       `xml:"UserID,attr"`
		Requestor   bool         `xml:"UserIsRequestor,attr"`
		Address     string       `xml:"NetworkAccessPointID,attr,omitempty"`
		AddressKind string       `xml:"NetworkAccessPointTypeCode,attr,omitempty"`
		Roles       []codedValue `xml:"RoleIDCode"`
	}
	auditSource struct {
		Site string `xml:"AuditEnterpriseSiteID,attr,omitempty"`
		ID   string `xml:"AuditSourceID,attr"`
	}
	object struct {
		ID      string      `xml:"ParticipantObjectID,attr"`
		Type    string      `xml:"ParticipantObjectTypeCode,attr"`
		Role    string      `xml:"ParticipantObjectTypeCodeRole,attr,omitempty"`
		IDType  codedValue  `xml:"ParticipantObjectIDTypeCode"`
		Name    string      `xml:"ParticipantObjectName"`
		Details []valuePair `xml:"ParticipantObjectDetail"`
	}
	valuePair struct {
		Type  string `xml:"type,attr"`
		Value string `xml:"value,attr"`
	}
)

// Types and roles of objects, in DICOM and FHIR alike.
const (
	systemObject     = "2"
	domainResource   = "4"
	securityResource = "13"
)

func (c code) dicom() codedValue {
	if c.own {
		return codedValue{c.value, "99POLLUX", c.meaning} // schemes that begin with 99 are private ones
	}
	return codedValue{c.value, "DCM", c.meaning}
}

func pair(kind string, value []byte) valuePair {
	return valuePair{kind, base64.StdEncoding.EncodeToString(value)}
}

// DICOM formats the event as a DICOM audit message.
func DICOM(e Event) []byte {
	b := e.dicom(true)
	if len(b) > maxDICOMBytes {
		b = e.dicom(false)
	}
	return b
}

func (e *Event) dicom(withLine bool) []byte {
	is, subtypes := e.classify()
	m := auditMessage{
		Event:  eventIdentification{Action: "E", Time: e.Time.UTC().Format(timeLayout), Outcome: e.outcome(), ID: is.dicom(), Description: e.sentence()},
		Source: auditSource{Site: name(e.Cluster), ID: e.member()},
	}
	for _, c := range subtypes {
		m.Event.Types = append(m.Event.Types, c.dicom())
	}
	self := participant{ID: "pollux@" + e.member(), Requestor: e.person() == "", Address: e.member(), AddressKind: machineName}
	requestor := participant{ID: e.person(), Requestor: true}
	requestor.Address, requestor.AddressKind = e.from()
	if is == applicationActivity {
		self.Roles, requestor.Roles = []codedValue{application.dicom()}, []codedValue{launcher.dicom()}
	}
	if requestor.ID != "" {
		m.Participants = append(m.Participants, requestor)
	}
	m.Participants = append(m.Participants, self)

	uri := codedValue{"12", "RFC-3881", "URI"}
	record := object{ID: e.id(), Type: systemObject, IDType: uri, Name: "Event of the log", Details: []valuePair{pair("hash", []byte(e.Hash))}}
	if withLine {
		record.Details = append(record.Details, pair("line", e.Line))
	}
	if is == auditLogUsed { // its message has the log as its only object
		m.Event.Action, record.ID, record.Role, record.Name = "R", e.log(), securityResource, "Security Audit Log"
		record.Details = append(record.Details, pair("event", []byte(e.id())))
	} else if guest := name(e.Guest); guest != "" {
		m.Objects = append(m.Objects, object{ID: guest, Type: systemObject, IDType: code{"guest", "guest", true}.dicom(), Name: guest})
	}
	m.Objects = append(m.Objects, record)
	if is == securityAlert { // each object must carry the alert's description
		for i := range m.Objects {
			m.Objects[i].Details = append(m.Objects[i].Details, pair("Alert Description", []byte(name(m.Event.Description))))
		}
	}
	b, _ := xml.Marshal(m) // can't fail: only plain values
	return append([]byte(`<?xml version="1.0" encoding="UTF-8"?>`), b...)
}
