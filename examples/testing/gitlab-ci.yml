# .gitlab-ci.yml: a regular job, without Docker-in-Docker.
tests:
  image: python:3.15
  timeout: 10m
  before_script:
    - pip install wheels/podwire-*.whl pytest pytest-asyncio -r requirements.txt
  script:
    - pytest --podwire-logs --junitxml=report.xml
  artifacts:
    when: always
    reports: {junit: report.xml}
