package server

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/admin/limit"
	"github.com/strakefs/strake/internal/base/phrase"
	"github.com/strakefs/strake/internal/base/units"
	"github.com/strakefs/strake/internal/snapshots"
	"github.com/strakefs/strake/server/config"
	"github.com/strakefs/strake/server/nodemap"
	"github.com/strakefs/strake/server/quota"
)

// paramRule says what parameters take that the MDS may not have itself, and so cannot try. No client or OSS need run when a permanent value
// is set. A test in ui/process holds these rules against the parameters.
type paramRule struct {
	form  string // see stats.CanMatch
	check func(value string) error
}

func paramRules(c *config.Config) []paramRule {
	const (
		imports = "{mdc,osc,osp}.*."
		locks   = "ldlm.namespaces.*."
	)
	return []paramRule{
		{"jobid_name", matches(`^[^\x00-\x1f]{1,128}$`, "1 to 128 printable bytes")},
		{"jobid_var", checkJobVariable},
		{"mgs_extra_addresses", wordOr("none", func(value string) error {
			_, err := c.ParseMGS("mgs_extra_addresses", value)
			return err
		})},
		{imports + "active", isSwitch},
		{imports + "at_history", between(1, 86400)},
		{imports + "{at_min,at_max}", between(1, 600)},
		{locks + "contended_locks", between(1, math.MaxInt64)},
		{locks + "contention_hold_seconds", between(10, 60)},
		{locks + "contention_seconds", between(1, 16)},
		{locks + "dirty_age_limit", between(0, 1<<31)},
		{locks + "early_lock_cancel", between(0, 1)},
		{locks + "{lock_timeout,pool.recalc_period}", between(1, 3600)},
		{locks + "lru_cancel_batch", between(1, 4096)},
		{locks + "lru_max_age", between(0, 1<<40)},
		{locks + "lru_size", wordOr("clear", between(0, 1<<31))},
		{locks + "max_client_locks", between(1024, 1<<40)},
		{locks + "max_parallel_ast", between(1, 65536)},
		{locks + "ns_recalc_pct", between(0, 100)},
		{locks + "pool.limit", between(1, 1<<40)},
		{locks + "pool.lock_volume_factor", between(1, 1<<31)},
		{locks + "prolong_max", between(0, 1000)},
		{"llite.*.max_cached_mb", mebibytes(32, 65536)},
		{"llite.*.max_cached_objects_mb", mebibytes(1, 1<<20)},
		{"llite.*.max_cached_opens", between(0, 1<<20)},
		{"llite.*.max_eager_osts", between(0, 65536)},
		{"llite.*.{max_read_ahead_mb,max_read_ahead_per_file_mb}", mebibytes(0, 65536)}, // A client refuses what its own cache is too small for.
		{"llite.*.max_unstable_mb", mebibytes(8, 65536)},
		{"llite.*.statahead_max", between(0, 2048)},
		{"llite.*.write_cache_max_mb", mebibytes(0, 65536)},
		{"llite.*.writeback_max_inodes", between(64, 1<<18)},
		{"mdc.*.{max_rpcs_in_flight,max_mod_rpcs_in_flight}", between(1, 256)},
		{"mdc.*.max_replay_mb", mebibytes(1, 4096)},
		{"osc.*.conns_per_peer", between(1, 8)},
		{"osc.*.idle_timeout", between(0, 86400)},
		{"osc.*.max_dirty_mb", mebibytes(1, 2047)},
		{"osc.*.max_in_flight_mb", mebibytes(4, 1024)},
		{"osc.*.max_pages_per_rpc", between(16, 1024)},
		{"osc.*.max_rpcs_in_flight", between(1, 256)},
		{"osc.*.near_reads", isSwitch},
		{"obdfilter.*.degraded", isSwitch},
		{"obdfilter.*.job_cleanup_interval", between(1, 365*86400)},
		{"obdfilter.*.max_node_exports", between(2, 65536)},
		{"obdfilter.*.outdated", actsOnce},
		{"process.crashes", actsOnce},
		{"obdfilter.*.{read,write}_cache_max_mb", mebibytes(0, 1<<40)},
		{"obdfilter.*.recovery_time_{soft,hard}", between(1, 3600)},
		{"osd-strake.*.quota_slave.enabled", new(quota.Enabled).Set},
		{"osd-strake.*.quota_slave.recount", isSwitch},
		{"osd-strake.*.quota_slave.timeout", between(1, 3600)},
		{"osd-strake.*.scrub_busy_percent", between(1, 100)},
		{"osd-strake.*.scrub_interval", between(0, 3650*86400)},
		{"osd-strake.*.scrub_max_mb", mebibytes(1, 1<<20)},
		{snapshots.ScheduleParam, func(value string) error {
			_, err := snapshots.ParseSchedule(value)
			return err
		}},
		{"oss.max_disk_calls", between(1, 8192)},
	}
}

// checkParamRules refuses a setting that a parameter of any node would refuse.
func checkParamRules(c *config.Config, s stats.Setting) error {
	if strings.HasPrefix(s.Pattern, limit.Prefix) {
		_, err := limit.Parse(s)
		return err
	}
	for _, rule := range paramRules(c) {
		if !stats.CanMatch(s.Pattern, rule.form) {
			continue
		}
		if err := rule.check(s.Value); err != nil {
			return err
		}
	}
	return nil
}

func actsOnce(string) error { return errors.New("it acts once and keeps no value: set it without -P") }

// checkParamName refuses a mistyped name. One that is unlike any known name passes, since it may be of a newer client, but below mgs
// this process knows all.
func checkParamName(c *config.Config, r *stats.Registry, pattern string) error {
	var known []string
	for _, rule := range paramRules(c) {
		known = append(known, rule.form)
	}
	_ = r.Walk("", func(e stats.Entry) error { // The visitor returns no error.
		if e.Kind == stats.KindParam {
			known = append(known, e.Path)
		}
		return nil
	})
	exists := func(pattern string) bool {
		return slices.ContainsFunc(known, func(form string) bool { return stats.CanMatch(pattern, form) })
	}
	if strings.HasPrefix(pattern, limit.Prefix) || exists(pattern) {
		return nil
	}
	if meant := phrase.Corrected(pattern, known, exists); meant != "" {
		return fmt.Errorf("there is no such parameter; the nearest is %s", meant)
	}
	if strings.HasPrefix(pattern, "mgs.") {
		return errors.New("there is no such parameter that can be set: see lctl list_param -RF mgs")
	}
	return nil
}

func between(least, most int64) func(string) error {
	return func(value string) error {
		n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64)
		if err != nil || n < least || n > most {
			return fmt.Errorf("it is a number from %d to %d, not %q", least, most, value)
		}
		return nil
	}
}

// mebibytes also takes a size with a unit.
func mebibytes(least, most int64) func(string) error {
	return func(value string) error {
		if size, err := units.Size(value, 0); err == nil && size%(1<<20) == 0 {
			value = fmt.Sprint(size >> 20)
		}
		return between(least, most)(value)
	}
}

func wordOr(word string, check func(string) error) func(string) error {
	return func(value string) error {
		if strings.TrimSpace(value) == word {
			return nil
		}
		return check(value)
	}
}

func matches(expression, what string) func(string) error {
	return func(value string) error {
		if !regexp.MustCompile(expression).MatchString(strings.TrimSpace(value)) {
			return fmt.Errorf("it is %s, not %q", what, value)
		}
		return nil
	}
}

func isSwitch(value string) error { return matches(`^[01]$`, "0 or 1")(value) }

func checkJobVariable(value string) error {
	if strings.TrimSpace(value) == "session" {
		return errors.New("jobid_var=session is not supported")
	}
	return matches(`^[A-Za-z_][A-Za-z0-9_]{0,127}$`, "disable, procname_uid, nodelocal or the name of an environment variable")(value)
}

// checkLimitedNodemap refuses a limit for a nodemap that does not exist. Other settings pass.
func checkLimitedNodemap(t *nodemap.Table, s stats.Setting) error {
	rules := limit.Rules([]stats.Setting{s})
	if len(rules) == 1 && rules[0].Kind == limit.Nodemap && t.Find(rules[0].Match) == nil {
		return fmt.Errorf("there is no nodemap %q: lctl nodemap_info lists them", rules[0].Match)
	}
	return nil
}
