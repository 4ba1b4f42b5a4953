// Package connlimit bounds the connections of those who have not shown yet who they are.
package connlimit
