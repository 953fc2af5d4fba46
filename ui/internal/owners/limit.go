package owners

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/internal/admin/limit"
)

// Resolve replaces the name of a rule's user or group by its number. It leaves other rules as they are.
func Resolve(ctx context.Context, rule *limit.Rule) error {
	kind := virtual.QuotaUser
	if rule.Kind == limit.GID {
		kind = virtual.QuotaGroup
	} else if rule.Kind != limit.UID {
		return nil
	}
	if strings.Trim(rule.Match, "-0123456789") == "" { // Rule.Check decides whether it is an id.
		return nil
	}
	id, found, err := Lookup(ctx, kind, rule.Match)
	if err != nil {
		return err
	}
	if !found {
		return fmt.Errorf("%s %q is not known on this host: check the name, or give the number", rule.Kind, rule.Match)
	}
	rule.Match = strconv.FormatUint(uint64(id), 10)
	return nil
}
