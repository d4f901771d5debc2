package awsenv

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"gopkg.in/ini.v1"
)

const (
	defaultProfile = "default"
	// maxRoleChain bounds the source_profile references that are followed, and so ends a cycle.
	maxRoleChain = 8
)

// A profile is the union of the sections of one name in the shared config and credentials files.
type profile struct {
	name string
	keys map[string]string
}

// loadProfile reads a profile. Only the default profile may be missing.
func loadProfile(name string) (profile, error) {
	p, found := profile{name, map[string]string{}}, name == defaultProfile
	inConfig := []string{"profile " + name}
	if name == defaultProfile {
		inConfig = []string{name, "profile " + name}
	}
	for _, f := range []struct {
		variable, name string
		sections       []string
	}{
		{"AWS_CONFIG_FILE", "config", inConfig},
		{"AWS_SHARED_CREDENTIALS_FILE", "credentials", []string{name}},
	} {
		path := sharedFile(f.variable, f.name)
		text, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) && os.Getenv(f.variable) == "" {
			continue // a service account often cannot enter the home directory that it inherited
		}
		if err != nil {
			return p, err
		}
		file, err := ini.LoadSources(ini.LoadOptions{AllowNestedValues: true}, text)
		if err != nil { // the error quotes the line, which may hold a secret
			return p, fmt.Errorf("%s is not a valid INI file", path)
		}
		for _, name := range f.sections {
			if section, err := file.GetSection(name); err == nil {
				found = true
				maps.Copy(p.keys, section.KeysHash())
			}
		}
	}
	if !found {
		return p, fmt.Errorf("profile %q is in neither the config file nor the credentials file", name)
	}
	return p, nil
}

// sharedFile returns the path in a variable or that of a file in ~/.aws, or "" if there is no home directory.
func sharedFile(variable, name string) string {
	home, err := os.UserHomeDir()
	if path := os.Getenv(variable); path != "" || err != nil {
		return path
	}
	return filepath.Join(home, ".aws", name)
}

func (p profile) hasCredentials() bool {
	k := p.keys
	return cmp.Or(k["aws_access_key_id"], k["aws_secret_access_key"], k["credential_process"], k["role_arn"],
		k["sso_session"], k["sso_start_url"]) != ""
}

// source returns the profile's credential source. Depth counts the source_profile references followed so far.
func (p profile) source(region string, depth int) source {
	name, k := fmt.Sprintf("profile %q", p.name), p.keys
	own := source{name: name, fetch: (&credentials.FileAWSCredentials{Profile: p.name}).RetrieveWithCredContext}
	switch {
	case k["role_arn"] == "", depth > 0 && k["aws_access_key_id"] != "":
		return own
	case k["web_identity_token_file"] != "":
		return webIdentity(k["web_identity_token_file"], k["role_arn"], region)
	case k["source_profile"] == "", k["mfa_serial"] != "":
		return failing(name, errors.New("role_arn requires source_profile or web_identity_token_file; "+
			"credential_source and mfa_serial are not supported"))
	case depth == maxRoleChain:
		return failing(name, fmt.Errorf("source_profile forms a cycle, or a chain of more than %d roles", maxRoleChain))
	}
	parent, err := loadProfile(k["source_profile"])
	if err == nil && !parent.hasCredentials() {
		err = fmt.Errorf("source profile %q has no credentials", parent.name)
	}
	if err != nil {
		return failing(name, err)
	}
	from := parent.source(region, depth+1)
	return source{name: name, fetch: func(cc *credentials.CredContext) (credentials.Value, error) {
		v, err := from.fetch(cc)
		if err != nil {
			return v, err
		}
		role := credentials.STSAssumeRole{STSEndpoint: stsEndpoint(region), Options: credentials.STSAssumeRoleOptions{
			AccessKey: v.AccessKeyID, SecretKey: v.SecretAccessKey, SessionToken: v.SessionToken,
			Location: cmp.Or(region, "us-east-1"), RoleARN: k["role_arn"], ExternalID: k["external_id"],
			RoleSessionName: cmp.Or(k["role_session_name"], "memory-graph"),
		}}
		return role.RetrieveWithCredContext(cc)
	}}
}
