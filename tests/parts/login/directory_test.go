package login

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/parts"
)

const people = `dn: dc=example,dc=org
objectClass: dcObject
objectClass: organization
dc: example
o: Example

dn: cn=pollux,dc=example,dc=org
objectClass: organizationalRole
objectClass: simpleSecurityObject
cn: pollux
userPassword: searching

dn: uid=jane,dc=example,dc=org
objectClass: inetOrgPerson
uid: jane
cn: Jane
sn: Doe
userPassword: jane's own

dn: uid=joe,dc=example,dc=org
objectClass: inetOrgPerson
uid: joe
cn: Joe
sn: Roe
userPassword: joe's own

dn: cn=Doe\, Jim (EXT),dc=example,dc=org
objectClass: inetOrgPerson
uid: jim
cn: Doe, Jim (EXT)
sn: Doe
userPassword: jim's own

dn: uid=ada,dc=example,dc=org
objectClass: inetOrgPerson
uid: ada
cn: Ada
sn: Poe
userPassword: ada's own

dn: cn=Night Shift\, North,dc=example,dc=org
objectClass: groupOfNames
cn: Night Shift, North
member: uid=jane,dc=example,dc=org
member: uid=ada,dc=example,dc=org
member: cn=Doe\, Jim (EXT),dc=example,dc=org
`

const slapdConf = `include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
include /etc/ldap/schema/inetorgperson.schema
modulepath /usr/lib/ldap
moduleload back_mdb
TLSCertificateFile DIR/server.crt
TLSCertificateKeyFile DIR/server.key
pidfile DIR/pid
# Passwords are taken over TLS alone.
security simple_bind=128
database mdb
suffix "dc=example,dc=org"
directory DIR/data
access to attrs=userPassword by anonymous auth by * none
access to * by dn.exact="cn=pollux,dc=example,dc=org" read by * none
`

// certificate makes one for 127.0.0.1, which is its own CA.
func certificate(t *testing.T, dir, name string) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c := x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, &c, &c, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	for file, b := range map[string]*pem.Block{".crt": {Type: "CERTIFICATE", Bytes: der}, ".key": {Type: "PRIVATE KEY", Bytes: secret}} {
		if err := os.WriteFile(filepath.Join(dir, name+file), pem.EncodeToMemory(b), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestDirectory(t *testing.T) {
	parts.Need(t, "slapd", "slapadd")
	dir := t.TempDir()
	certificate(t, dir, "server")
	certificate(t, dir, "stranger")
	write := func(name, text string) string {
		t.Helper()
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	conf := write("slapd.conf", strings.ReplaceAll(slapdConf, "DIR", dir))
	if err := os.Mkdir(filepath.Join(dir, "data"), 0o700); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("slapadd", "-f", conf, "-l", write("people", people)).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	plain, secure := "ldap://"+parts.Address(t), "ldaps://"+parts.Address(t)
	start(t, strings.TrimPrefix(secure, "ldaps://"), nil, "slapd", "-f", conf, "-d", "0", "-h", plain+" "+secure)
	directory := func(ca string, urls ...string) config.Login {
		return config.Login{LDAP: config.LDAP{
			URLs: urls, CAFile: filepath.Join(dir, ca), BindDN: "cn=pollux,dc=example,dc=org", SecretsFile: write("secrets", "password=searching\n"),
			Base: "dc=example,dc=org", GroupFilter: "(member={dn})", Roles: map[string]auth.Role{`CN=night shift\, north, DC=example, DC=org`: auth.Operator},
		}}
	}
	for name, tc := range map[string]struct {
		login config.Login
		away  bool
	}{
		"TLS, and the first server is lost": {directory("server.crt", "ldaps://"+parts.Address(t), secure), false},
		"StartTLS":                          {directory("server.crt", plain), false},
		"another server's certificate":      {directory("stranger.crt", secure, plain), true},
	} {
		t.Run(name, func(t *testing.T) {
			s := openSite(t, parts.Address(t), tc.login)
			if _, err := s.root.AddUser(t.Context(), console.AddUserRequest{Name: "ada", Role: auth.Viewer, Password: "of this cluster"}); err != nil {
				t.Fatal(err)
			}
			for _, try := range []struct {
				name, password string
				role           auth.Role // "": he is not let in
				wantText       string
			}{
				{"jane", "jane's own", auth.Operator, ""},
				{"Jane ", "jane's own", auth.Operator, ""},
				{"jim", "jim's own", auth.Operator, ""},
				{"jane", "joe's own", "", "is wrong"},
				{"j*", "jane's own", "", "is wrong"},
				{"jane)(uid=*", "jane's own", "", "is wrong"},
				{"nobody", "jane's own", "", "is wrong"},
				{"joe", "joe's own", "", "None of your groups has a role"},
				// The cluster's own users stay what they are.
				{"ada", "ada's own", "", "is wrong"},
				{"ada", "of this cluster", auth.Viewer, ""},
			} {
				c := s.browser()
				status, text := s.form(c, "/login", url.Values{"name": {try.name}, "password": {try.password}})
				who := s.who(c)
				if tc.away && try.role == auth.Operator {
					if status != http.StatusServiceUnavailable || !strings.Contains(text, "certificate") || who.Name != "" {
						t.Errorf("%q: %d %s", try.name, status, text)
					}
					continue
				}
				if !tc.away && (who.Role != try.role || !strings.Contains(text, try.wantText)) || tc.away && try.name == "ada" && who.Role != try.role {
					t.Errorf("%q with %q: %d, is %+v: %s", try.name, try.password, status, who, text)
				}
			}
		})
	}
}
