package main

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// subscribersAgainstEtcd compares 1,000 subscribers with as many watches of etcd, at a fixed rate of writes. The
// subscribers are spread over the sessions and the nodes. The systems alternate, twice each.
func subscribersAgainstEtcd(sessions, rate int) func(*session) (string, verdict, error) {
	return func(s *session) (string, verdict, error) {
		version, err := s.bench.etcdVersion(s.ctx)
		if err != nil {
			return "", no, err
		}
		systems := []system{{s.bench.ours, "subscribers"}, {s.bench.etcds, "etcd-watch"}}
		var texts [2][]string
		for i := range 2 * len(systems) {
			side := i % len(systems)
			t, err := systems[side].start(s.ctx)
			if err != nil {
				return "", no, err
			}
			r, err := s.on(t, toAll, systems[side].workload, "--sessions", strconv.Itoa(sessions), "--rate", strconv.Itoa(rate))
			if err = errors.Join(err, t.stop()); err != nil {
				return "", no, err
			}
			texts[side] = append(texts[side], fmt.Sprintf("(events p50 %s, p99 %s ms after the acknowledgement; writes %s)",
				short(r.Above.P50), short(r.Above.P99), perNode(r)))
		}
		return fmt.Sprintf("ours %s, %s %s", strings.Join(texts[0], " and "), version, strings.Join(texts[1], " and ")), open, nil
	}
}
