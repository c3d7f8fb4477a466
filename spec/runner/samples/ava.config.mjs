import config from '../../../ava.config.mjs';

export default { ...config, files: ['spec/runner/samples/*.ts'] };
