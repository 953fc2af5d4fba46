// Package yamlerror says where and why a file is not YAML.
package yamlerror
