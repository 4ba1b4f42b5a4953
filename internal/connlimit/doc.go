// Package connlimit limits the number of unauthenticated connections, so that idle or hostile clients can't lock others
// out.
package connlimit
