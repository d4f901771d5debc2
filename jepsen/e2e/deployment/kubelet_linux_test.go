package deployment

import (
	"crypto/tls"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

type statefulSet struct {
	ServiceName string
	Replicas    int
	Template    struct {
		Metadata struct{ Labels map[string]string }
		Spec     struct {
			TerminationGracePeriodSeconds int
			Containers                    []podContainer
			Volumes                       []struct {
				Name                  string
				EmptyDir              *struct{}
				ConfigMap             struct{ Name string }
				Secret                struct{ SecretName string }
				PersistentVolumeClaim struct{ ClaimName string }
			}
		}
	}
	VolumeClaimTemplates []struct{ Metadata struct{ Name string } }
}

type podContainer struct {
	Args []string
	Env  []struct {
		Name, Value string
		ValueFrom   struct{ FieldRef struct{ FieldPath string } }
	}
	Ports []struct {
		Name          string
		ContainerPort int
	}
	VolumeMounts                                []struct{ Name, MountPath string }
	StartupProbe, ReadinessProbe, LivenessProbe probe
	Lifecycle                                   struct {
		PreStop struct{ Sleep struct{ Seconds int } }
	}
}

type probe struct {
	TCPSocket struct{ Port string }
	HTTPGet   struct{ Path, Port, Scheme string }
}

// A kubelet turns the pods of rendered StatefulSets into containers. It resolves variables, volumes, probes and the
// names of headless Services, and ignores scheduling, security contexts and network policies.
type kubelet struct {
	*network
	objects []object
	// files holds the content of each Secret and ConfigMap, and claims the directory of each shared claim.
	files  map[string]map[string]string
	claims map[string]string
}

type pod struct {
	*container
	started, alive func(*testing.T) error
}

func newKubelet(t *testing.T, text string) *kubelet {
	k := &kubelet{network: newNetwork(), objects: parseObjects(t, text), files: map[string]map[string]string{}, claims: map[string]string{}}
	for _, o := range k.objects {
		switch o.Kind {
		case "ConfigMap":
			k.files[o.Metadata.Name] = o.Data
		case "StatefulSet":
			set := spec[statefulSet](t, o)
			for i := range set.Replicas {
				service := k.domain(t, set)
				k.names[service] = append(k.names[service], k.address(fmt.Sprintf("%s-%d.%s", o.Metadata.Name, i, service)))
			}
		}
	}
	return k
}

// domain returns the DNS name of the set's Service, which must be headless and publish the pods before they are ready.
func (k *kubelet) domain(t *testing.T, set statefulSet) string {
	s := spec[struct {
		ClusterIP                string
		PublishNotReadyAddresses bool
		Selector                 map[string]string
	}](t, find(t, k.objects, "Service", set.ServiceName))
	if s.ClusterIP != "None" || !s.PublishNotReadyAddresses || !maps.Equal(s.Selector, set.Template.Metadata.Labels) {
		t.Fatalf("the Service %s does not name its pods: %+v", set.ServiceName, s)
	}
	return set.ServiceName + "." + namespace + ".svc"
}

// createSecret does what docs/start/install.md asks of the operator.
func (k *kubelet) createSecret(t *testing.T, keys ...string) map[string]string {
	dir, secret := t.TempDir(), map[string]string{}
	for _, key := range keys {
		must(tool(t, binary(t), "secrets", "create", filepath.Join(dir, key)))(t)
		secret[key] = readFile(t, dir, key)
	}
	k.files["memory-graph-secrets"] = secret
	return secret
}

// pod returns a pod of a StatefulSet, with a new volume.
func (k *kubelet) pod(t *testing.T, setName string, ordinal int) pod {
	set, name := spec[statefulSet](t, find(t, k.objects, "StatefulSet", setName)), fmt.Sprintf("%s-%d", setName, ordinal)
	podSpec, c := set.Template.Spec, k.container(t, name+"."+k.domain(t, set))
	s := podSpec.Containers[0]
	c.command = append([]string{"/memory-graph"}, s.Args...)
	c.grace = time.Duration(podSpec.TerminationGracePeriodSeconds-s.Lifecycle.PreStop.Sleep.Seconds) * time.Second

	fields := map[string]string{"metadata.name": name, "metadata.namespace": namespace, "status.podIP": c.ip}
	for _, e := range s.Env {
		for earlier, value := range c.env {
			e.Value = strings.ReplaceAll(e.Value, "$("+earlier+")", value)
		}
		c.env[e.Name] = e.Value + fields[e.ValueFrom.FieldRef.FieldPath]
	}

	volumes, configMaps := map[string]string{set.VolumeClaimTemplates[0].Metadata.Name: t.TempDir()}, map[string]string{}
	for _, v := range podSpec.Volumes {
		if v.EmptyDir != nil {
			volumes[v.Name] = t.TempDir()
		} else if source := v.ConfigMap.Name + v.Secret.SecretName; k.files[source] != nil {
			volumes[v.Name], configMaps[v.Name] = t.TempDir(), source
		} else if volumes[v.Name] = k.claims[v.PersistentVolumeClaim.ClaimName]; volumes[v.Name] == "" {
			t.Fatalf("the source of the volume %+v does not exist", v)
		}
	}
	for _, m := range s.VolumeMounts {
		c.mounts[m.MountPath] = volumes[m.Name]
	}
	for volume, source := range configMaps {
		files := maps.Clone(k.files[source])
		if text, ok := files["config.yaml"]; ok {
			files["config.yaml"] = c.config(t, text)
		}
		project(t, volumes[volume], files)
	}
	c.ready = s.probe(c, s.ReadinessProbe)
	return pod{container: c, started: s.probe(c, s.StartupProbe), alive: s.probe(c, s.LivenessProbe)}
}

// project writes files as a kubelet does: each name is a symbolic link through ..data.
func project(t *testing.T, dir string, files map[string]string) {
	const version = "..2026_01_01"
	for name, content := range files {
		writeFile(t, filepath.Join(dir, version, name), content)
	}
	check(t, os.Symlink(version, filepath.Join(dir, "..data")))
	for _, entry := range must(os.ReadDir(filepath.Join(dir, version)))(t) {
		check(t, os.Symlink(filepath.Join("..data", entry.Name()), filepath.Join(dir, entry.Name())))
	}
}

// probe returns a probe as a kubelet runs it: without credentials, and without verifying a certificate.
func (s podContainer) probe(c *container, p probe) func(*testing.T) error {
	address := ""
	for _, port := range s.Ports {
		if slices.Contains([]string{p.TCPSocket.Port, p.HTTPGet.Port}, port.Name) {
			address = net.JoinHostPort(c.ip, fmt.Sprint(port.ContainerPort))
		}
	}
	return func(t *testing.T) error {
		if p.HTTPGet.Port != "" {
			_, err := get(t, &tls.Config{InsecureSkipVerify: true}, strings.ToLower(p.HTTPGet.Scheme)+"://"+address+p.HTTPGet.Path)
			return err
		}
		conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", address)
		if err != nil {
			return err
		}
		return conn.Close()
	}
}
