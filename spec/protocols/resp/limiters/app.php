<?php
// An application that uses one of the PHP rate limiters. programs.ts describes its arguments and its protocol.

use Illuminate\Cache\{RateLimiter, RedisStore, Repository};
use Illuminate\Redis\RedisManager;
use Symfony\Component\Cache\Adapter\RedisAdapter;
use Symfony\Component\RateLimiter\{RateLimiterFactory, Storage\CacheStorage};

[, $autoloader, $library] = $argv;
[$port, $limit, $window] = array_map('intval', array_slice($argv, 3));

error_reporting(E_ALL & ~E_DEPRECATED);
// Laravel applications turn warnings into exceptions.
if (str_starts_with($library, 'laravel')) set_error_handler(fn ($_, $message) => throw new ErrorException($message), E_WARNING);
$debian = ['Illuminate/Container', 'Illuminate/Cache', 'Illuminate/Redis', 'Predis', 'Symfony/Component/Cache', 'Symfony/Component/RateLimiter'];
if ($autoloader !== '') require $autoloader;
else foreach ($debian as $package) require_once "$package/autoload.php";

/** Connects anew for each request, as PHP applications do, with the settings of Laravel's config/database.php. */
function redis(): RedisManager
{
    global $library, $port;
    $isPredis = $library === 'laravel-predis';
    $server = ['host' => '127.0.0.1', 'port' => $port];
    return new RedisManager(null, $isPredis ? 'predis' : 'phpredis', [
        'options' => ['prefix' => 'laravel-database-'],
        'default' => $server + ['database' => '0'],
        // REDIS_CACHE_DB=0
        'cache' => $server + ['database' => '0'],
    ]);
}

function limiter(): RateLimiter
{
    return new RateLimiter(new Repository(new RedisStore(redis(), 'laravel-cache-', 'cache')));
}

function request(string $key): bool
{
    global $library, $port, $limit, $window;
    if ($library === 'laravel-throttle') {
        return redis()->throttle($key)->allow($limit)->every($window)->block(0)->then(fn () => true, fn () => false);
    }
    if ($library === 'symfony') {
        $storage = new CacheStorage(new RedisAdapter(RedisAdapter::createConnection("redis://127.0.0.1:$port")));
        $policy = ['id' => 'app', 'policy' => 'fixed_window', 'limit' => $limit, 'interval' => "$window seconds"];
        return (new RateLimiterFactory($policy, $storage))->create($key)->consume()->isAccepted();
    }
    return limiter()->hit($key, $window) <= $limit;
}

function other(string $key): bool
{
    global $limit, $window;
    $limiter = limiter();
    $admitted = 0;
    // This is what the throttle middleware does.
    for ($sent = 0; $sent < 2 * $limit; $sent++) {
        if ($limiter->tooManyAttempts($key, $limit)) continue;
        $limiter->hit($key, $window);
        $admitted++;
    }
    $found = [$admitted, (int) $limiter->attempts($key), $limiter->availableIn($key) > $window / 2];
    $limiter->clear($key);
    $found = [...$found, $limiter->attempt($key, $limit, fn () => 'ran', $window), $limiter->remaining($key, $limit)];
    if ($found !== [$limit, $limit, true, 'ran', $limit - 1]) throw new Exception(json_encode($found));
    return true;
}

echo "$library\n";
while ($line = fgets(STDIN)) {
    [$call, $key] = explode(' ', trim($line));
    try {
        echo json_encode($call === 'request' ? request($key) : other($key)), "\n";
    } catch (Throwable $error) {
        echo get_class($error), ': ', strtok($error->getMessage(), "\n"), "\n";
    }
}
