package api

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/console"
)

func asMemberCertificate(name string, c peers.Certificate) console.MemberCertificate {
	return console.MemberCertificate{Name: name, CertificateTimes: console.CertificateTimes(c.Expiry), Issuer: c.Issuer}
}

func (s *Server) certificates(r *http.Request) (any, error) {
	out := console.Certificates{CA: console.CertificateTimes(s.d.Certificates().Own().CA), Members: []console.MemberCertificate{}}
	for name, info := range s.d.Reports().All(r.Context(), reportTimeout) {
		if info.Certificate != nil {
			out.Members = append(out.Members, asMemberCertificate(name, *info.Certificate))
		}
	}
	slices.SortFunc(out.Members, func(a, b console.MemberCertificate) int { return cmp.Compare(a.Name, b.Name) })
	return out, nil
}

var RenewCertificate = declare(Declaration{
	Name: "renew the certificate", Route: "POST /api/v1/certificates/renew", Summary: "Renew this member's key and certificate",
	Roles: admins,
	Audit: logged("renew", "renewed", "the certificate of {member}", 0),
}, func(c *call, q *console.RenewRequest, out *console.MemberCertificate) (action, error) {
	*out = asMemberCertificate(c.d.Name(), c.d.Certificates().Own())
	return func() error {
		err := c.d.Certificates().Renew(c.ctx, q.RevokeOld, q.Operator)
		*out = asMemberCertificate(c.d.Name(), c.d.Certificates().Own())
		return err
	}, nil
})

var ConfirmKeyCopy = declare(Declaration{
	Name: "confirm a copy of the CA's key", Route: "POST /api/v1/certificates/copy", Summary: "Confirm that the CA key has been backed up",
	Roles: admins,
	Audit: logged("confirm", "confirmed", "that the CA's key has a copy", 0),
}, func(c *call, q *console.ConfirmCopyRequest, out *console.CopyConfirmation) (action, error) {
	if isRemote(c.r) {
		q.Path = "" // on another machine
	}
	out.CAFingerprint, out.Confirmed = c.d.Identity().CAFingerprint(), q.Proof.At
	return func() error { return c.d.Certificates().ConfirmCopy(c.ctx, q.Proof, q.Path, q.Operator) }, c.d.Certificates().CheckCopy(q.Proof, q.Path)
})
