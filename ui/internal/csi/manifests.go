package csi

import (
	"cmp"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// manifests has ${NAME} for each value, always within double quotes.
//
//go:embed manifests.yaml
var manifests string

const (
	defaultSidecarRegistry = "registry.k8s.io/sig-storage"
	// hostPrefix is put before the host's paths in the driver's containers, so that none hides the image's own files.
	hostPrefix = "/host"
)

// ManifestOptions are the flags of strake csi manifests. Paths are those on the hosts.
type ManifestOptions struct {
	Instance
	// Image is strake's container image.
	Image string
	// SidecarRegistry has the images of Kubernetes's CSI sidecars. Empty means where Kubernetes publishes them.
	SidecarRegistry string
	// Mount is where strake is mounted, and Root is at or below it. An empty Root is its subdirectory volumes.
	Mount, Root string
	// KubeletDir is kubelet's --root-dir.
	KubeletDir string
}

// Manifests returns the Kubernetes objects that run the driver, as YAML. An error names the flag that is wrong.
func Manifests(o ManifestOptions) (string, error) {
	o.Root = cmp.Or(o.Root, filepath.Join(o.Mount, "volumes"))
	o.SidecarRegistry = cmp.Or(o.SidecarRegistry, defaultSidecarRegistry)
	if err := o.check(); err != nil {
		return "", err
	}
	// A container that was given the mount itself would keep the dead one after the host has mounted again.
	parent := filepath.Dir(filepath.Clean(o.Mount))
	values := map[string]string{
		"NAME":             o.Name,
		"NAMESPACE":        o.Name + "-csi",
		"DRIVER":           o.driverName(),
		"FIRST_PROJECT":    fmt.Sprint(o.FirstProject),
		"IMAGE":            o.Image,
		"SIDECARS":         strings.TrimSuffix(o.SidecarRegistry, "/"),
		"KUBELET":          filepath.Clean(o.KubeletDir),
		"HOST_PARENT":      parent,
		"CONTAINER_PARENT": filepath.Join(hostPrefix, parent),
		"CONTAINER_ROOT":   filepath.Join(hostPrefix, filepath.Clean(o.Root)),
	}
	return os.Expand(manifests, func(name string) string { return values[name] }), nil
}

// check admits only characters that mean nothing to YAML within double quotes, nor to Kubernetes in an argument.
func (o ManifestOptions) check() error {
	if o.Image == "" {
		return errors.New("--image is needed: build strake's image, push it to your registry, and name it here")
	}
	type flag struct{ name, value string }
	image := regexp.MustCompile(`^\w[\w./:@-]*$`)
	for _, f := range []flag{{"image", o.Image}, {"sidecar-registry", o.SidecarRegistry}} {
		if !image.MatchString(f.value) {
			return fmt.Errorf("--%s %q: write a name of letters, digits and _ . / : @ -", f.name, f.value)
		}
	}
	path := regexp.MustCompile(`^/[\pL\pN _./+@-]+$`)
	for _, f := range []flag{{"mount", o.Mount}, {"root", o.Root}, {"kubelet-dir", o.KubeletDir}} {
		if !path.MatchString(filepath.Clean(f.value)) {
			return fmt.Errorf("--%s %q: write an absolute path below /, of letters, digits, spaces and _ . + @ -",
				f.name, f.value)
		}
	}
	if relative, err := filepath.Rel(o.Mount, o.Root); err != nil || !filepath.IsLocal(relative) {
		return fmt.Errorf("--root %s is outside %s: give --mount the hosts' mount point of strake", o.Root, o.Mount)
	}
	return o.Instance.check()
}
