package deliver

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/gosnmp/gosnmp"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/alarms/alert"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// The objects of contrib/snmp/POLLUX-MIB.txt.
const (
	oidPollux        = ".1.3.6.1.4.1." + enterprise + ".7702"
	oidNotifications = oidPollux + ".0"
	oidObjects       = oidPollux + ".1"
	oidTrap          = ".1.3.6.1.6.3.1.1.4.1.0" // snmpTrapOID.0
	oidUpTime        = ".1.3.6.1.2.1.1.3.0"
)

// notifications maps event types to notification numbers.
var notifications = map[string]int{"raised": 1, "cleared": 2, "open": 3, "test": 4}

const (
	maxSNMPString = 255 // bytes of an SnmpAdminString
	snmpRetries   = 2
	snmpTimeout   = 3 * time.Second
)

// clockOrigin is the start of the cluster's SNMP engine clock: 2025-01-01. All members count from it, so that a manager
// sees one engine whichever member sends.
const clockOrigin = 1735689600

// engineID returns the cluster's SNMP engine ID in the enterprise format of RFC 3411: enterprise number, format
// "octets", and 8 bytes derived from the cluster ID.
func engineID(cluster string) string {
	n, _ := strconv.Atoi(enterprise)
	sum := sha256.Sum256([]byte(cluster))
	return string(append([]byte{0x80 | byte(n>>24), byte(n >> 16), byte(n >> 8), byte(n), 5}, sum[:8]...))
}

// EngineID returns the hexadecimal engine ID that an SNMP manager needs to accept unconfirmed traps.
func EngineID(cluster string) string { return fmt.Sprintf("%x", engineID(cluster)) }

func sendSNMP(ctx context.Context, r alert.Receiver, l Letter) error {
	host, port, err := net.SplitHostPort(r.Server)
	if err != nil {
		return err
	}
	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		return err
	}
	user := &gosnmp.UsmSecurityParameters{
		UserName:                 r.User,
		AuthenticationProtocol:   map[string]gosnmp.SnmpV3AuthProtocol{"sha": gosnmp.SHA, "sha256": gosnmp.SHA256, "sha512": gosnmp.SHA512}[r.Authentication],
		AuthenticationPassphrase: r.Secret,
		PrivacyProtocol:          gosnmp.NoPriv,
	}
	flags := gosnmp.AuthNoPriv
	if r.Encryption != alert.Plain {
		flags, user.PrivacyProtocol, user.PrivacyPassphrase = gosnmp.AuthPriv, gosnmp.AES, r.Privacy
	}
	now := l.At.Unix() - clockOrigin
	if r.Unconfirmed {
		user.AuthoritativeEngineID, user.AuthoritativeEngineBoots, user.AuthoritativeEngineTime = engineID(l.Cluster), 1, uint32(now)
	}
	g := &gosnmp.GoSNMP{
		Context: ctx, Target: host, Port: uint16(number), Transport: "udp", Version: gosnmp.Version3, Timeout: snmpTimeout, Retries: snmpRetries,
		SecurityModel: gosnmp.UserSecurityModel, MsgFlags: flags, SecurityParameters: user, MaxOids: gosnmp.MaxOids,
	}
	if err := g.Connect(); err != nil {
		return fmt.Errorf("prepare a message to the SNMP manager %s: %w", r.Server, err)
	}
	defer g.Conn.Close()
	for _, e := range events(l) {
		answer, err := g.SendTrap(gosnmp.SnmpTrap{Variables: variables(e, l, uint32(now)*100), IsInform: !r.Unconfirmed})
		if err != nil {
			return fmt.Errorf("inform the SNMP manager %s: %w", r.Server, snmpAdvice(err))
		}
		if !r.Unconfirmed && (answer == nil || answer.PDUType != gosnmp.GetResponse) {
			return fmt.Errorf("the SNMP manager %s has not confirmed it: does it know the user %s, with the same protocols and passphrases?", r.Server, textfmt.Text(r.User))
		}
	}
	return nil
}

// snmpAdvice adds the likely cause to a manager's rejection.
func snmpAdvice(err error) error {
	switch {
	case errors.Is(err, gosnmp.ErrUnknownUsername):
		return fmt.Errorf("%w: the manager does not know the user", err)
	case errors.Is(err, gosnmp.ErrWrongDigest):
		return fmt.Errorf("%w: the manager has another authentication passphrase or protocol for the user", err)
	case errors.Is(err, gosnmp.ErrDecryption):
		return fmt.Errorf("%w: the manager has another privacy passphrase or protocol for the user", err)
	case errors.Is(err, gosnmp.ErrUnknownSecurityLevel):
		return fmt.Errorf("%w: the manager has no encryption, or no authentication, for the user", err)
	}
	return err
}

// variables returns the objects of a notification, in the order of the MIB.
func variables(e event, l Letter, upTime uint32) []gosnmp.SnmpPDU {
	severity := 2
	if e.Severity == alarms.Critical {
		severity = 1
	}
	since := ""
	if !e.Since.IsZero() {
		since = e.Since.UTC().Format(time.RFC3339)
	}
	all := []gosnmp.SnmpPDU{
		{Name: oidUpTime, Type: gosnmp.TimeTicks, Value: upTime},
		{Name: oidTrap, Type: gosnmp.ObjectIdentifier, Value: oidNotifications + "." + strconv.Itoa(notifications[e.what])},
	}
	for i, v := range []any{e.ID, e.Code, severity, e.Guest, e.Host, e.Subject, e.Text, e.Remedy, since, alarmURL(e.Alarm, l)} {
		p := gosnmp.SnmpPDU{Name: fmt.Sprintf("%s.%d.0", oidObjects, i+1), Type: gosnmp.OctetString, Value: v}
		if s, ok := v.(string); ok {
			p.Value = textfmt.Short(s, maxSNMPString)
		} else {
			p.Type = gosnmp.Integer
		}
		all = append(all, p)
	}
	return all
}
