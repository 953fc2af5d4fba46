package config

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
)

// mode returns the value of a key that is a switch, in lower case, with "yes" and "no" spelled "true" and "false".
func (s Settings) mode(name string) string {
	word, _ := s.one(name)
	switch word = strings.ToLower(word); word {
	case "yes":
		return "true"
	case "no":
		return "false"
	}
	return word
}

// checkSpelling refuses names of new directories that were probably meant otherwise, since data would land on the wrong disk.
// A directory that exists keeps working under any name, and a leading "./" or "/./" says that a name is meant as it stands.
func checkSpelling(_ *Config, s Settings) error {
	for _, key := range [...]string{KeyData, KeyMount, KeyCertDir} {
		if s[key].Accepted {
			continue
		}
		for _, value := range s.list(key) {
			dir := value
			if key == KeyData {
				dir = strings.TrimPrefix(strings.TrimPrefix(dir, "mdt="), "ost=")
			}
			if err := CheckNewDir(key, dir, existingPart(dir)); err != nil {
				if errors.Is(err, errComma) {
					err = fmt.Errorf("%w; repeat --data, or write data: [%s]", err, value)
				}
				return invalidf("%s: %q: %w", s.origin(key), value, err)
			}
		}
	}
	return nil
}

var (
	errComma      = errors.New("this would be one directory with a comma in its name")
	shellVariable = regexp.MustCompile(`\$[A-Za-z_{(]`)
)

// CheckNewDir refuses a directory, given for a key such as KeyData, whose name was probably meant otherwise. existing is the start of dir that
// is known to exist, and may have any name.
func CheckNewDir(key, dir, existing string) error {
	switch rest := strings.TrimPrefix(dir, existing); {
	case rest == "", strings.HasPrefix(strings.TrimPrefix(dir, "/"), "./"):
	case strings.HasPrefix(dir, "~"):
		return errors.New("only a shell expands '~'; write the whole path")
	case shellVariable.MatchString(rest):
		return errors.New("only a shell expands '$'; write the whole path")
	case key == KeyData && strings.Contains(rest, ","):
		return errComma
	}
	return nil
}

// existingPart returns the longest start of a path that exists and has a doubtful character. Others are not examined, since a mount could hang.
func existingPart(path string) string {
	for ; strings.ContainsAny(path, "~$,"); path = path[:max(strings.LastIndexByte(path, '/'), 0)] {
		if _, err := os.Lstat(path); err == nil {
			return path
		}
	}
	return ""
}
