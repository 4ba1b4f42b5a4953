// Package pki manages a cluster's identities: its certificate authority, the certificates of hosts and witnesses, join
// tokens, and the TLS configurations built from them.
//
// Invariants: Members use TLS 1.3 only. Both sides present a certificate of the cluster's CA, except in the join
// protocol, where the joiner has none yet and pins the CA by the fingerprint in its token. A certificate is valid for
// one name (its only DNS name) and one role (its organizational unit), and both come from the token, never from the
// request. Tokens are stored as hashes, are single-use, and expire. Private keys never leave the machine that generated
// them.
//
// The CA key is stored on the host that created the cluster (pki/ca.key). Keep a copy in a safe place: without it no
// machine can join. Any host that is given this file becomes an issuer.
package pki
