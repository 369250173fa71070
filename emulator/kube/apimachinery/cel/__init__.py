"""The Common Expression Language, as Kubernetes uses it in schemas and admission policies.

The API server imports it when the first rule is written or evaluated.  ``check`` rejects an
expression as upstream's compiler does, and ``Program`` evaluates it, with a limit on its work.

Source: github.com/google/cel-spec, k8s.io/apiserver/pkg/cel.
"""
