package yamlerror

import (
	"bytes"
	"regexp"
	"strconv"
	"strings"

	"gopkg.in/yaml.v3"
)

// located matches the parser's errors, which have their line in the text alone.
var located = regexp.MustCompile(`line (\d+): (.*)`)

// Explain returns the line, counted from 1, and the cause of the error that yaml.v3 gave for text. The line is 0 if it is not known.
func Explain(text []byte, err error) (line int, cause string) {
	// The parser often blames the line before a tab, and seldom names the tab.
	for one := range strings.Lines(string(text)) {
		line++
		if strings.HasPrefix(strings.TrimLeft(one, " "), "\t") {
			return line, "is indented with a tab, which YAML forbids; use spaces"
		}
		if strings.Contains(one, ":\u00a0") {
			return line, "has a no-break space after the colon; use a plain space"
		}
	}
	m := located.FindStringSubmatch(err.Error())
	if m == nil {
		line = 0
		first, _, _ := bytes.Cut(text, []byte("\n"))
		if yaml.Unmarshal(first, new(yaml.Node)) != nil { // The parser never names line 1.
			line = 1
		}
		return line, strings.TrimPrefix(err.Error(), "yaml: ")
	}
	line, _ = strconv.Atoi(m[1])
	return line, m[2]
}
