package ipc

// Steady returns a copy of s without the figures that change during normal operation. Compare such copies to detect
// real changes. It returns nil if s is nil.
func (s *Status) Steady() *Status {
	if s == nil {
		return nil
	}
	o := *s
	o.EpochCaptured, o.EpochAcked, o.EpochDurable, o.Epochs = 0, 0, 0, 0
	o.DirtyPages, o.DirtyBytes, o.WireBytes, o.Sent, o.FramesReleased, o.FramesHeld = 0, 0, 0, Sent{}, 0, 0
	o.SyncTotal, o.SyncDone, o.Scrubbed, o.DiskScrubbed = 0, 0, 0, 0
	o.Balloon, o.Traffic, o.TimingsUs, o.Histograms, o.Links = nil, nil, nil, nil, nil
	o.Lockstep, o.SecondCopy, o.Sync = nil, nil, nil
	for _, l := range s.Links {
		l.RTTUs = 0
		o.Links = append(o.Links, l)
	}
	return &o
}
