// Package perf says where the processors' time goes while a guest is under load: in the two processes that hold its
// copies, in their part of the kernel, in the guest, and in everything else.
//
// The kernel takes the samples (perf_event_open), of all processors at once. The processes of a guest's data are confined, and nothing
// of them is opened for that: they don't take part, and don't notice.
package perf
