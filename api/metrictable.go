package api

// metricTable has every metric of /metrics beside those of all Go programs. docs/metrics.md has the same table.
var metricTable = []metric{
	// Of the cluster: each member says the same.
	{"pollux_cluster_safe", gauge, nil, "1: any one machine may be lost, and every guest goes on that should run."},
	{"pollux_loss_harmless", gauge, []string{"member"}, "1: that machine may be lost now without loss for a guest."},
	{"pollux_alarms", gauge, []string{"code", "severity", "guest", "host"}, "Alarms of a kind about a guest, a host or neither."},
	{"pollux_member_alive", gauge, []string{"member", "role"}, "1: the member is seen by the one that answers."},
	{"pollux_quorum_healthy", gauge, nil, "1: there are a leader and a majority of voters."},
	{"pollux_quorum_voters", gauge, nil, "Members that vote."},
	{"pollux_quorum_reachable_voters", gauge, nil, "Voters that answer."},
	{"pollux_guest_wanted", gauge, []string{"guest"}, "1: the guest is meant to run."},
	{"pollux_guest_running", gauge, []string{"guest"}, "1: a host runs the guest."},
	{"pollux_guest_ready", gauge, []string{"guest"}, "1: a takeover of the guest would succeed now."},
	{"pollux_guest_state", gauge, []string{"guest", "state"}, "1, with the guest's state as a label."},
	{"pollux_guest_filled_ratio", gauge, []string{"guest"}, "How much of a replica that is being filled is there."},
	{"pollux_guest_snapshot_bytes", gauge, []string{"guest", "host"}, "Room that the guest's snapshots take on a host."},
	{"pollux_guest_disk_job_ratio", gauge, []string{"guest", "kind"}, "How far the present step of a restore, revert, clone or snapshot of the guest is."},
	{"pollux_guest_backup_timestamp_seconds", gauge, []string{"guest"}, "When the guest's last good backup was made, planned or not."},
	{"pollux_guest_backup_bytes", gauge, []string{"guest"}, "What the files of that backup take."},
	{"pollux_guest_backup_duration_seconds", gauge, []string{"guest"}, "How long the copying took."},
	{"pollux_guest_backup_deadline_timestamp_seconds", gauge, []string{"guest"}, "When the next backup is overdue, where the guest has a plan."},
	{"pollux_site_copy_timestamp_seconds", gauge, []string{"site", "direction", "guest"}, "The moment that the guest's newest whole copy holds, which has gone to a site or has come from it."},
	{"pollux_site_copy_overdue", gauge, []string{"site", "direction", "guest"}, "1: that copy is older than the site's settings allow, or missing for longer."},
	{"pollux_guest_drill_state", gauge, []string{"guest", "state"}, "1, with the state of the guest's last drill as a label."},
	{"pollux_guest_drill_passed_timestamp_seconds", gauge, []string{"guest"}, "When the guest has last passed a drill."},
	{"pollux_guest_drill_answer_seconds", gauge, []string{"guest"}, "How long after the fork's start its application answered then."},
	{"pollux_guest_month_unprotected_seconds", gauge, []string{"guest"}, "How long the guest ran in this month while a takeover would have failed."},
	{"pollux_guest_month_down_seconds", gauge, []string{"guest"}, "How long it was down in this month against its will."},
	{"pollux_guest_month_objective_seconds", gauge, []string{"guest"}, "How long both may take in a month, where it has an objective."},
	{"pollux_guest_month_objective_left_seconds", gauge, []string{"guest"}, "What is left of that, without planned work unless it counts; below 0 the objective was missed."},

	// Of the member that answers.
	{"pollux_member_info", gauge, []string{"member", "role", "version", "cluster_id"}, "1, with what the member is as labels."},
	{"pollux_raft_leader", gauge, nil, "1: the member leads the cluster."},
	{"pollux_raft_term", gauge, nil, "Raft's term: it rises with each election."},
	{"pollux_raft_applied_index", gauge, nil, "The last entry of Raft's log that the member has applied."},
	{"pollux_file_system_size_bytes", gauge, []string{"path"}, "Size of a file system that the member uses."},
	{"pollux_file_system_free_bytes", gauge, []string{"path"}, "Room that is left on it."},
	{"pollux_certificate_end_timestamp_seconds", gauge, []string{"certificate"}, "When the member's certificate, or the cluster's CA, ends."},
	{"pollux_takeover_seconds", histogram, []string{"cause"}, "Time until a guest ran that has moved to this host, after a loss or by a switchover."},
	{"pollux_link_up", gauge, []string{"address"}, "1: the replication link to the other host's address is good."},
	{"pollux_link_round_trip_seconds", gauge, []string{"address"}, "Its round trip."},

	// Of guests that run on the member that answers.
	{"pollux_guest_epochs_total", counter, []string{"guest"}, "Checkpoints."},
	{"pollux_guest_dirty_bytes_total", counter, []string{"guest"}, "Memory that the guest has written, as checkpoints have found it."},
	{"pollux_guest_stream_bytes_total", counter, []string{"guest"}, "Bytes sent to the replica."},
	{"pollux_guest_frames_total", counter, []string{"guest"}, "Network frames and pieces of text that have left the guest."},
	{"pollux_guest_healed_pages_total", counter, []string{"guest"}, "Damaged pages of memory that were replaced with the replica's copy."},
	{"pollux_guest_pause_seconds", histogram, []string{"guest"}, "Time that the guest stood still for a checkpoint."},
	{"pollux_guest_added_latency_seconds", histogram, []string{"guest"}, "Time that a checkpoint's first network frame was held until the replica had what led to it."},
}
