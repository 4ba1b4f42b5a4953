package backupjobs

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// SurveyCall asks a host about a backup target, and about the size of its guests.
const SurveyCall = "backup-survey"

// listTimeout limits the listing of a target's guests.
const listTimeout = 25 * time.Second

type surveyRequest struct {
	Directory string   `json:"directory"`
	Measure   []string `json:"measure,omitempty"` // guests of this host
	List      bool     `json:"list,omitempty"`    // the guests that have backups there
}

type survey struct {
	Error      string                   `json:"error,omitempty"`
	FreeBytes  int64                    `json:"free_bytes,omitempty"`
	TotalBytes int64                    `json:"total_bytes,omitempty"`
	NoLock     string                   `json:"no_lock,omitempty"` // why object storage can't lock backups
	DataBytes  map[string]int64         `json:"data_bytes,omitempty"`
	Guests     []backupplan.StoredGuest `json:"guests,omitempty"`
}

func (q surveyRequest) timeout() time.Duration {
	if q.List {
		return listTimeout
	}
	return directoryTimeout
}

// AnswerSurvey answers SurveyCall.
func (j *Jobs) AnswerSurvey(ctx context.Context, _ pki.Peer, body []byte) (any, error) {
	var q surveyRequest
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, err
	}
	return j.localSurvey(ctx, q), nil
}

func (j *Jobs) localSurvey(ctx context.Context, q surveyRequest) survey {
	ctx, cancel := context.WithTimeout(ctx, q.timeout())
	defer cancel()
	s, err := taskgroup.UnlessHung(ctx, func() (s survey, err error) {
		if err := backupplan.CheckTarget(q.Directory); err != nil {
			return s, err
		}
		s.DataBytes = map[string]int64{}
		for _, guest := range q.Measure {
			if a, exists := j.deps.Node.Guest(guest); exists {
				s.DataBytes[guest] = j.dataBytes(a)
			}
		}
		dir, err := j.deps.Config.OpenTarget(ctx, q.Directory)
		if err != nil {
			return s, err
		}
		defer dir.Close()
		if q.List {
			s.Guests, err = backupstore.Guests(ctx, dir, j.deps.Keyring.Keys())
			return s, err
		}
		if store, is := dir.(fsproxy.Retainer); is && len(q.Measure) > 0 {
			if err := store.CheckRetain(); err != nil {
				s.NoLock = err.Error()
			}
		}
		free, total, err := dir.Space()
		s.FreeBytes, s.TotalBytes = int64(free), int64(total)
		return s, err
	})
	if err != nil {
		s.Error = err.Error()
	}
	return s
}

// dataBytes returns how much of a guest's writable disks is allocated on this host.
func (j *Jobs) dataBytes(a raftstate.Assignment) (n int64) {
	for i, disk := range a.Spec.AllDisks() {
		if disk.ReadOnly {
			continue
		}
		used := int64(disk.SizeBytes) // as for a block device
		if raw, err := disks.Open(j.deps.Config, a, i); err == nil && raw.File == nil {
			used = 0
		} else if err == nil {
			if info, err := raw.File.Stat(); err == nil && info.Mode().IsRegular() {
				used = min(used, info.Sys().(*syscall.Stat_t).Blocks*512)
			}
			raw.File.Close()
		}
		n += used
	}
	return n
}

// surveys asks hosts in parallel.
func (j *Jobs) surveys(ctx context.Context, requests map[string]surveyRequest) map[string]survey {
	var mu sync.Mutex
	var asking sync.WaitGroup
	all := map[string]survey{}
	for host, q := range requests {
		asking.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, q.timeout()+time.Second)
			defer cancel()
			var s survey
			if host == j.deps.Config.Name {
				s = j.localSurvey(ctx, q)
			} else if !j.alive(host) {
				s.Error = errdefs.ErrUnreachable.Error()
			} else if err := j.deps.Peers.Ask(ctx, host, SurveyCall, q, &s); err != nil {
				s.Error = err.Error()
			}
			mu.Lock()
			defer mu.Unlock()
			all[host] = s
		})
	}
	asking.Wait()
	return all
}

// Estimate returns what a complete plan would cost for some guests, or nil if one of their hosts does not tell. It
// refuses a lock that object storage could not enforce.
func (j *Jobs) Estimate(ctx context.Context, p backupplan.Plan, guests ...*raftstate.Assignment) (*backupplan.Cost, error) {
	requests := map[string]surveyRequest{}
	for _, a := range guests {
		for _, host := range a.Spec.Hosts {
			if p.Host == "" || p.Host == host {
				requests[host] = surveyRequest{Directory: p.Directory, Measure: append(requests[host].Measure, a.Guest)}
			}
		}
	}
	var cost backupplan.Cost
	data := map[string]int64{}
	for _, s := range j.surveys(ctx, requests) {
		if s.NoLock != "" && p.LockSeconds > 0 {
			return nil, errdefs.Errorf("%s", s.NoLock)
		}
		if s.TotalBytes > 0 && (cost.FreeBytes == nil || s.FreeBytes < *cost.FreeBytes) {
			cost.FreeBytes = &s.FreeBytes
		}
		for guest, bytes := range s.DataBytes {
			data[guest] = max(data[guest], bytes)
		}
	}
	if len(data) < max(len(guests), 1) {
		return nil, nil
	}
	for _, a := range guests {
		cost = cost.Plus(p.Estimate(data[a.Guest], j.deps.Catalog.Backups(a), time.Now()))
	}
	return &cost, nil
}

// StoredGuests asks all hosts which guests have backups in a directory. The warnings name hosts that can't read it.
func (j *Jobs) StoredGuests(ctx context.Context, dir string) (guests []backupplan.StoredGuest, warnings []string, err error) {
	if err := backupplan.CheckTarget(dir); err != nil {
		return nil, nil, errdefs.Errorf("%w", err)
	}
	requests := map[string]surveyRequest{}
	for _, m := range j.deps.Node.Members() {
		if m.Role == pki.RoleHost {
			requests[m.Name] = surveyRequest{Directory: dir, List: true}
		}
	}
	newest := map[string]backupplan.StoredGuest{}
	for host, s := range j.surveys(ctx, requests) {
		if s.Error != "" {
			warnings = append(warnings, fmt.Sprintf("%s can't read %s: %s", host, textfmt.Shell(dir), s.Error))
		}
		for _, g := range s.Guests {
			if !g.Time.Before(newest[g.Name].Time) {
				newest[g.Name] = g
			}
		}
	}
	if slices.Sort(warnings); len(warnings) == len(requests) {
		return nil, nil, errdefs.Errorf("%s", cmp.Or(strings.Join(warnings, "; "), "the cluster has no host"))
	}
	return backupplan.RestoreOrder(backupplan.WithoutRenamed(slices.Collect(maps.Values(newest))), nil), warnings, nil
}
