package web

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"sort"
	"sync"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/placement"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
)

// inventory is what the hosts can offer a new guest.
type inventory struct {
	Self    string // the member that serves the page
	Storage []option
	Hosts   []hostCapacity
	ISOs    []option // of the library
}

// hostCapacity is a host's free resources. Zero values are unknown.
type hostCapacity struct {
	Name     string
	Answers  bool
	Guests   int // that run there
	Memory   uint64
	Full     bool // placement has no memory left there
	Disk     uint64
	CPUs     int
	Networks []string
	Refuses  string // why no guest can run there
}

func (h hostCapacity) describe() string {
	if !h.Answers {
		return "is not responding"
	}
	if h.Refuses != "" {
		return "cannot run guests now"
	}
	if h.Full {
		return "has no free memory for guests"
	}
	if h.Memory == 0 || h.Disk == 0 {
		return ""
	}
	return "has " + size(h.Memory) + " of memory and " + size(h.Disk) + " of disk space free"
}

// inventory surveys the given hosts, by default all. Eligible hosts with the fewest guests come first.
func (v *pageRequest) inventory(only ...string) (*inventory, error) {
	st, err := v.status()
	if err != nil {
		return nil, err
	}
	s := &inventory{Self: st.Host, ISOs: v.isoOptions()}
	for _, m := range st.Members {
		if m.Role != "host" || len(only) > 0 && !slices.Contains(only, m.Name) {
			continue
		}
		h := hostCapacity{Name: m.Name, Answers: m.State == "alive"}
		for _, g := range st.Guests {
			h.Guests += b2i(g.Primary == m.Name)
		}
		s.Hosts = append(s.Hosts, h)
	}
	if len(s.Hosts)+len(only) == 0 {
		return nil, console.Errorf(console.CodeUnavailable, "This member has not discovered any hosts yet. Reload the page.")
	}
	var wg sync.WaitGroup
	for i := range s.Hosts {
		if h := &s.Hosts[i]; h.Answers {
			wg.Go(func() {
				var survey console.Survey
				if v.run(api.SurveyHost.Request(h.Name, console.SurveyRequest{Brief: true}), &survey) != nil {
					return // optional
				}
				h.Memory, h.Disk, h.CPUs, h.Refuses = survey.MemoryAvailableBytes, survey.StateFreeBytes, survey.Machine.Processors, survey.NoGuests
				for _, n := range survey.Networks {
					if !n.Missing {
						h.Networks = append(h.Networks, n.Name)
					}
				}
			})
		}
	}
	s.Storage = v.storageOptions(only)
	wg.Wait()
	var pool console.Placement
	if st.Forecast != nil && v.web.api.Ask(v.Request, http.MethodGet, "/api/v1/placement", nil, &pool) == nil {
		s.limitMemory(pool.Forecast)
	}
	slices.SortStableFunc(s.Hosts, func(a, b hostCapacity) int {
		if fit := b2i(b.fit()) - b2i(a.fit()); fit != 0 {
			return fit
		}
		return a.Guests - b.Guests
	})
	return s, nil
}

// limitMemory lowers each host's free memory to the largest guest that placement would accept there.
func (s *inventory) limitMemory(f console.Forecast) {
	for _, booked := range f.Hosts {
		if i := slices.IndexFunc(s.Hosts, func(h hostCapacity) bool { return h.Name == booked.Host }); i >= 0 && !booked.Away {
			h, left := &s.Hosts[i], largestGuest(booked.MemoryBytes-booked.TakenBytes, s.Hosts[i].CPUs)
			h.Memory, h.Full = min(h.Memory, left), left == 0
		}
	}
}

// largestGuest returns the most memory, in whole MiB, that a guest with up to cpus vCPUs can have within free bytes,
// including its process's overhead.
func largestGuest(free int64, cpus int) uint64 {
	return uint64(sort.Search(int(max(free, 0)>>20), func(mib int) bool {
		next := raftstate.Spec{MemoryBytes: uint64(mib+1) << 20, CPUs: cpus}
		return int64(next.MemoryBytes)+placement.ProcessBytes+ipc.SizesFor(&next, 0).ExtraBytes() > free
	})) << 20
}

func (h hostCapacity) fit() bool { return h.Answers && !h.Full && h.Refuses == "" }

// networks returns the networks available to guests, and the hosts that lack each. Those on the most hosts come first.
func (s *inventory) networks() (all []string, lacking map[string][]string) {
	lacking = map[string][]string{}
	for _, h := range s.Hosts {
		for _, n := range h.Networks {
			if !slices.Contains(all, n) {
				all = append(all, n)
			}
		}
	}
	for _, n := range all {
		for _, h := range s.Hosts {
			if h.Answers && !slices.Contains(h.Networks, n) {
				lacking[n] = append(lacking[n], h.Name)
			}
		}
	}
	slices.SortStableFunc(all, func(a, b string) int { return len(lacking[a]) - len(lacking[b]) })
	return all, lacking
}

// networkOptions returns the networks as options. It returns nil if no host reported any, and the name is then typed.
func (s *inventory) networkOptions() (options []option) {
	all, lacking := s.networks()
	if len(all) == 0 {
		return nil
	}
	for _, n := range all {
		options = append(options, option{n, n + missingOnSuffix(lacking[n])})
	}
	return append([]option{{"", "select…"}}, options...)
}

func missingOnSuffix(hosts []string) string {
	if len(hosts) == 0 {
		return ""
	}
	return ", which " + joinNames(hosts, "and") + " " + map[bool]string{true: "lacks", false: "lack"}[len(hosts) == 1]
}

// storageOptions returns the storage of the given hosts, by default all, each with the least free space among them.
func (v *pageRequest) storageOptions(only []string) (options []option) {
	all, _ := cachedGet[console.StorageList](v, "/storage") // the default is always there
	names, free := []string{raftstate.DefaultStorage}, map[string]map[string]uint64{}
	for _, s := range all {
		if s.Problem != "" || len(only) > 0 && !slices.Contains(only, s.Host) {
			continue
		}
		if free[s.Host] == nil {
			free[s.Host] = map[string]uint64{}
		}
		if free[s.Host][s.Name] = s.FreeBytes; !slices.Contains(names, s.Name) {
			names = append(names, s.Name)
		}
	}
	for _, name := range names {
		var sizes []uint64
		var lacking []string
		for _, host := range slices.Sorted(maps.Keys(free)) {
			if bytes, has := free[host][name]; has {
				sizes = append(sizes, bytes)
			} else {
				lacking = append(lacking, host)
			}
		}
		label := name
		if len(sizes) > 0 {
			label += " (" + size(slices.Min(sizes)) + " free)"
		}
		options = append(options, option{name, label + missingOnSuffix(lacking)})
	}
	return options
}

// proposal returns the form values of a guest that fits on the first two hosts.
func (s *inventory) proposal() url.Values {
	memory, cpus, disk := uint64(4), 2, uint64(40)
	pair := s.Hosts[:min(2, len(s.Hosts))]
	for _, h := range pair {
		for h.Memory > 0 && memory > 1 && memory<<30 > h.Memory/2 {
			memory /= 2
		}
		for h.Disk > 0 && disk > 10 && disk<<30 > h.Disk/2 {
			disk /= 2
		}
		if h.CPUs > 0 {
			cpus = min(cpus, h.CPUs)
		}
	}
	q := url.Values{"memory": {exactSize(memory << 30)}, "cpus": {fmt.Sprint(cpus)}, "disk": {exactSize(disk << 30)}, "host": {pair[0].Name}, "boot": {bootDisk}, "start": {ticked}, "cpu": {"pair"}}
	if len(pair) == 2 {
		q.Set("copy", pair[1].Name)
	}
	if len(s.Hosts) > 2 {
		q.Set("host", anyHost)
	}
	if all, _ := s.networks(); len(all) > 0 {
		q.Set("net", all[0])
	}
	return q
}
