"""Validates what the Helm chart renders against the schemas of Kubernetes: `manifests.py HELM CHART VALUES…`."""

import subprocess
import sys

import kubernetes_validate
import yaml

KUBERNETES = "1.32"
# What `kubernetes_validate` does not know.
FOREIGN = {"ServiceMonitor"}

helm, chart, *files = sys.argv[1:]
for values in files:
    text = subprocess.run([helm, "template", "r", chart, "--values", values], check=True, stdout=subprocess.PIPE).stdout
    for manifest in filter(None, yaml.safe_load_all(text)):
        if manifest["kind"] not in FOREIGN:
            kubernetes_validate.validate(manifest, KUBERNETES, strict=True)
