"""The rules of a pod's spec, which pods and the templates of workloads share."""
